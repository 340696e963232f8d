package doctorcmd

import (
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/fleet/join"
)

func TestDockerAdviceFollowsTheExecutors(t *testing.T) {
	t.Parallel()
	for _, containers := range []bool{true, false} {
		f := checkAgentDocker(t.Context(), "unix://"+t.TempDir()+"/none", containers)
		if strings.Contains(f.Do, "executors: [process]") != containers {
			t.Errorf("containers %t: %+v", containers, f)
		}
	}
}

func TestRemovalDiffersFromAnOutage(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = &tls.Config{VerifyConnection: func(tls.ConnectionState) error { return errors.New("removed") }}
	server.StartTLS()
	cfg := server.Client().Transport.(*http.Transport).TLSClientConfig
	coordinators := []join.Address{{Address: server.Listener.Addr().String()}}
	if !wasRemoved(t.Context(), "agent", coordinators, cfg) {
		t.Error("a refused agent does not count as removed")
	}
	server.Close()
	if wasRemoved(t.Context(), "agent", coordinators, cfg) {
		t.Error("an outage counts as a removal")
	}
}
