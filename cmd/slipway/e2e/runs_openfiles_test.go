//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// engineWithLowLimits returns the address of a relay to the engine that acts like `--default-ulimit nofile=1024:4000`.
func engineWithLowLimits(t *testing.T) string {
	socket := filepath.Join(t.TempDir(), "docker.sock")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", "/var/run/docker.sock")
	}
	relay := &httputil.ReverseProxy{
		Transport: &http.Transport{DialContext: dial}, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0), Rewrite: addDefaultLimit,
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: relay}}
	server.Start()
	t.Cleanup(server.Close)
	return "unix://" + socket
}

func addDefaultLimit(r *httputil.ProxyRequest) {
	r.Out.URL.Scheme = "http"
	r.Out.URL.Host = "docker"
	if !strings.HasSuffix(r.In.URL.Path, "/containers/create") {
		return
	}
	var config map[string]any
	_ = json.NewDecoder(r.In.Body).Decode(&config) // the engine refuses an empty configuration
	host, _ := config["HostConfig"].(map[string]any)
	if host != nil && host["Ulimits"] == nil {
		host["Ulimits"] = json.RawMessage(`[{"Name":"nofile","Soft":1024,"Hard":4000}]`)
	}
	body, _ := json.Marshal(config) // it was decoded from JSON
	r.Out.Body = io.NopCloser(bytes.NewReader(body))
	r.Out.ContentLength = int64(len(body))
}

// TestE2EOpenFiles: every kind of container can use the engine's hard limit, and none asks for more.
func TestE2EOpenFiles(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	needs.Image(t, stepPostgres)
	f := startFleet(t, withEnv("DOCKER_HOST="+engineWithLowLimits(t)))
	t.Cleanup(func() { f.terminate() })
	const limits = "echo $(ulimit -Sn):$(ulimit -Hn)"
	r := f.passes(withStepImages(`timeout: 5m
steps:
  - id: s
    image: $BUSYBOX
    services:
      - { id: web, image: "$BUSYBOX", command: [sh, -c, "` + limits + ` >/tmp/limits; exec httpd -f -h /tmp"], ready: { tcp: 80 } }
    run: ` + limits + `; wget -qO- web/limits
`))
	f.do("logs", r.ID+"/s", "--raw").want(t, 0, "4000:4000\n4000:4000\n")

	f.deployPage("dev", "shop", "open", withStepImages(`resources: { db: { type: postgres, image: "$POSTGRES" } }`)).want(t, 0)
	for _, service := range []string{"shop", "shop--db"} {
		f.do("service", "exec", "dev", "--service", service, "--", "awk", `/open files/ { print $4 ":" $5 }`, "/proc/1/limits").want(t, 0, "4000:4000")
	}
}
