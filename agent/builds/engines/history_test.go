package engines

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/agent/builds/buildkitpb"
	"github.com/slipway-ci/slipway/agent/builds/grpcclient"
)

func serveBuildKit(t *testing.T, handler http.Handler) grpcclient.Dial {
	server := httptest.NewUnstartedServer(handler)
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	return func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", server.Listener.Addr().String())
	}
}

// fakeHistory has a build whose record cannot be deleted at the first try.
type fakeHistory struct {
	mu      sync.Mutex
	refs    []string
	running string
}

func (h *fakeHistory) all() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.refs)
}

func (h *fakeHistory) list(_ context.Context, req *buildkitpb.BuildHistoryRequest, events *connect.ServerStream[buildkitpb.BuildHistoryEvent]) (err error) {
	if !req.GetEarlyExit() {
		return errors.New("the listing would not end")
	}
	for _, ref := range h.all() {
		err = errors.Join(err, events.Send(&buildkitpb.BuildHistoryEvent{Record: &buildkitpb.BuildHistoryRecord{Ref: ref}}))
	}
	return err
}

func (h *fakeHistory) update(_ context.Context, req *buildkitpb.UpdateBuildHistoryRequest) (*buildkitpb.UpdateBuildHistoryResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if req.GetRef() == h.running {
		h.running = ""
		return nil, errors.New("the build is running")
	}
	h.refs = slices.DeleteFunc(h.refs, func(ref string) bool { return ref == req.GetRef() && req.GetDelete() })
	return &buildkitpb.UpdateBuildHistoryResponse{}, nil
}

func TestHistoryIsDeleted(t *testing.T) {
	t.Parallel()
	history := &fakeHistory{refs: []string{"passed", "canceled"}, running: "canceled"}
	mux := http.NewServeMux()
	mux.Handle(listHistoryMethod, connect.NewServerStreamHandlerSimple(listHistoryMethod, history.list))
	mux.Handle(updateHistoryMethod, connect.NewUnaryHandlerSimple(updateHistoryMethod, history.update))
	err := deleteHistory(t.Context(), serveBuildKit(t, mux))
	if err != nil || len(history.all()) > 0 {
		t.Errorf("the records %q are left: %v", history.all(), err)
	}
}

func TestOnlyBuildKitCanLackAHistory(t *testing.T) {
	t.Parallel()
	// gRPC servers answer an unknown method with headers alone.
	unimplemented := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", "12")
	}
	for name, c := range map[string]struct {
		answer http.HandlerFunc
		fails  bool
	}{
		"BuildKit before Docker 23": {answer: unimplemented},
		"HTTP error":                {answer: http.NotFound, fails: true},
	} {
		err := deleteHistory(t.Context(), serveBuildKit(t, c.answer))
		if (err != nil) != c.fails {
			t.Errorf("%s: %v", name, err)
		}
	}
}
