package client

import (
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestServiceOfALaterRelease(t *testing.T) {
	t.Parallel()
	old := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(old.Close)
	_, err := Service(newClient(t, old.URL), slipwayv1connect.NewSecretServiceClient).ListSecrets(t.Context(), &pb.ListSecretsRequest{})
	if ci.KindOf(err) != ci.Unsupported || !strings.Contains(err.Error(), "does not support SecretService/ListSecrets: upgrade all coordinators") {
		t.Errorf("got %v", err)
	}
}

// release answers the probe as a coordinator does. It records the other requests, and accepts them.
type release struct {
	probeStatus int

	mu       sync.Mutex
	requests []string
}

func (s *release) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, path.Base(r.URL.Path))
	w.Header().Set(headerIndex, "1.1")
	switch r.URL.Path {
	case leaderProbe:
		w.WriteHeader(s.probeStatus)
	default:
		w.Header().Set("Content-Type", r.Header.Get("Content-Type"))
	}
}

func TestNoChangeReachesATooOldCoordinator(t *testing.T) {
	t.Parallel()
	const knows, lacks = http.StatusUnsupportedMediaType, http.StatusNotFound
	for name, c := range map[string]struct {
		server     *release
		refusesRun bool
		requests   string
	}{
		"current": {&release{probeStatus: knows}, false, "ListRuns PlanChanges SubmitRun ListRuns SubmitRun"},
		"old":     {&release{probeStatus: lacks}, true, "ListRuns PlanChanges ListRuns PlanChanges"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewServer(c.server)
			defer server.Close()
			check := func(call string, err error, refused bool) {
				isRefusal := ci.KindOf(err) == ci.Unsupported && strings.HasSuffix(err.Error(), ci.UpgradeRemedy)
				if (err != nil) != refused || isRefusal != refused {
					t.Errorf("%s: got %v", call, err)
				}
			}
			runs := newClient(t, server.URL).Runs()
			for range 2 {
				_, err := runs.ListRuns(t.Context(), &pb.ListRunsRequest{Agent: "a"})
				check("ListRuns", err, false)
				_, err = runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{NoCache: true})
				check("SubmitRun", err, c.refusesRun)
			}
			server.Close()
			if got := strings.Join(c.server.requests, " "); got != c.requests {
				t.Errorf("the server got %s, want %s", got, c.requests)
			}
		})
	}
}
