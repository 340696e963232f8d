package join

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

func TestHintAtTheAPIPort(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(http.Handler) *httptest.Server{"HTTP": httptest.NewServer, "HTTPS": httptest.NewTLSServer} {
		server := start(http.NotFoundHandler())
		t.Cleanup(server.Close)
		dialer := tls.Dialer{Config: &tls.Config{NextProtos: []string{pki.ProtoJoin}, MinVersion: tls.VersionTLS13}}
		_, err := dialer.DialContext(t.Context(), "tcp", server.Listener.Addr().String())
		if err == nil || !strings.Contains(portHint(err), "node port") {
			t.Errorf("%s: no hint for %v", name, err)
		}
	}
}
