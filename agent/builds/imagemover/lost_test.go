package imagemover

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/agent/runs/transfer"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

var prunedID = "sha256:" + strings.Repeat("1", 64)

// emptyRegistry has no transfer.
type emptyRegistry struct{}

func (emptyRegistry) Login() ci.RegistryLogin { return ci.RegistryLogin{Registry: "registry.test"} }

func (emptyRegistry) Resolve(context.Context, string, string) (string, error) {
	return "", ci.Errorf(ci.NotFound, "no such tag")
}

func (emptyRegistry) Open(context.Context, string) (io.ReadCloser, string, error) {
	return nil, "", ci.Errorf(ci.NotFound, "no such object")
}

// prunedHost returns a host on which a step has left prunedID, and whose engine has no image any more.
func prunedHost(t *testing.T, agent ci.AgentID, ask orders.Ask) *Mover {
	t.Helper()
	empty := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(empty.Close)
	m := New(Config{
		Records: imagenames.Dir(t.TempDir()), DockerHost: "tcp://" + empty.Listener.Addr().String(), Ask: ask,
		Registry: func(ci.RunID) Registry { return emptyRegistry{} }, Log: slog.New(slog.DiscardHandler),
	})
	m.Agent = agent
	err := m.cfg.Records.Write(&imagenames.Record{ID: "producer", Run: "r", Held: []imagenames.Held{{Step: "build", ID: prunedID, Local: prunedID}}})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// wantDeleted starts a step that inherits prunedID from each of the producers, under the producer's name.
func wantDeleted(t *testing.T, m *Mover, producers ...ci.AgentID) {
	t.Helper()
	req := Request{Record: imagenames.Record{ID: "dependent", Run: "r"}, Say: func(string) {}}
	for _, agent := range producers {
		req.Images = append(req.Images, ci.InheritedImage{Result: ci.ImageResult{Name: string(agent) + ":1", ID: prunedID}, Step: "build", Agent: agent})
	}
	names, err := m.Provide(t.Context(), req)
	if err != nil || len(names) != len(producers) {
		t.Errorf("the step has the names %v: %v", names, err)
	}
	for name, b := range names {
		if b.ID != "" || !strings.Contains(b.Lost, "its host has deleted it; to get it, run `slipway runs retry r --from build`") {
			t.Errorf("%s is %+v", name, b)
		}
	}
}

func TestHostDoesNotWaitForItself(t *testing.T) {
	t.Parallel()
	m := prunedHost(t, "a", func(context.Context, string, any, any) error {
		return transfer.Lost("the host has asked a coordinator for its own image")
	})
	wantDeleted(t, m, "a")
}

func TestTwoHostsWaitForEachOther(t *testing.T) {
	t.Parallel()
	hosts := map[ci.AgentID]*Mover{}
	var waiting, steps sync.WaitGroup
	waiting.Add(2)
	for own, other := range map[ci.AgentID]ci.AgentID{"a": "b", "b": "a"} {
		hosts[own] = prunedHost(t, own, func(ctx context.Context, _ string, _, response any) (err error) {
			waiting.Done()
			waiting.Wait()
			*response.(*caches.Location), err = hosts[other].Export(ctx, "r", prunedID)
			return err
		})
	}
	for _, m := range hosts {
		steps.Go(func() { wantDeleted(t, m, "a", "b") })
	}
	steps.Wait()
}
