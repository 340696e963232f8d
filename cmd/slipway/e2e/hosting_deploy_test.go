//go:build e2e

package e2e

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// pageServer is the deploy section of a service that serves $PAGE, and exits if that is "crash".
const pageServer = `deploy:
  command: |
    test "$PAGE" != crash || { echo "cannot serve this page"; exit 3; }
    mkdir -p /www && echo "$PAGE" > /www/index.html
    exec httpd -f -p "$PORT" -h /www
  port: 8080
  health: { http: /, interval: 200ms, healthy_after: 0 }
  stop: { signal: SIGKILL }
`

// startPageFleet starts a fleet that ends with SIGTERM, which removes its services' containers.
func startPageFleet(t *testing.T, opts ...option) *fleet {
	t.Helper()
	needs.Image(t, busybox)
	f := startFleet(t, opts...)
	t.Cleanup(func() { f.terminate() })
	return f
}

// servedAt returns the body at a URL below .localhost, which the system's resolver may not know.
func servedAt(t testing.TB, url string) string {
	t.Helper()
	return servedWith(t, url, http.Header{})
}

// servedWith is servedAt with request headers.
func servedWith(t testing.TB, url string, header http.Header) string {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header = header
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return (&net.Dialer{}).DialContext(ctx, network, "127.0.0.1:"+port)
	}}}
	res, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(body))
}

// deployPage writes the service file of the fleet's home directory, and deploys it.
func (f *fleet) deployPage(environment, service, page, more string) result {
	f.t.Helper()
	file := f.path(".slipway/service.yaml")
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		f.t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte("service: "+service+"\n"+pageServer+"  env: { PAGE: "+page+" }\n"+more), 0o644); err != nil {
		f.t.Fatal(err)
	}
	return f.do("deploy", environment, "--image", busybox, "--wait")
}

// TestE2EDeployCommands takes a service through its life with the commands of docs/delivery/hosting.md.
func TestE2EDeployCommands(t *testing.T) {
	t.Parallel()
	f := startPageFleet(t)
	shows := func(r result, code int, texts ...string) {
		t.Helper()
		for _, text := range texts {
			if r.code != code || !strings.Contains(r.stdout+r.stderr, text) {
				t.Fatalf("want exit code %d and %q: %v", code, text, r)
			}
		}
	}
	serves := func(page, release string, instances int) {
		t.Helper()
		var s struct {
			URL, Release string
			Healthy      int
		}
		f.must("service", "show", "beta", "-o", "json").decode(t, &s)
		if got := servedAt(t, s.URL); got != page || s.Release != release || s.Healthy != instances {
			t.Fatalf("%+v serves %q, want %q from %d instances of %s", s, got, page, instances, release)
		}
	}
	shows(f.deployPage("beta", "web", "one", ""), 5, "slipway env create")
	f.must("env", "create", "beta", "--tier", "development")
	shows(f.deployPage("beta", "web", "one", ""), 0, "web r1 is running in beta at http://web.beta.localhost:")
	serves("one", "r1", 1)
	shows(f.deployPage("beta", "web", "two", ""), 0, "web r2")
	shows(f.deployPage("beta", "web", "crash", ""), 1, "failed", "cannot serve this page")
	serves("two", "r2", 1)
	shows(f.do("service", "diff", "beta"), 0, "env.PAGE", "two", "crash")
	f.must("rollback", "beta", "--wait")
	f.must("service", "scale", "beta", "2", "--wait")
	serves("one", "r1", 2)
	shows(f.do("service", "history", "beta"), 0, "4 (current)", "rollback to 1")
	shows(f.do("release", "ls"), 0, "r3")

	shows(f.deployPage("beta", "db", "rows", "  volumes: [data:/data]\n"), 0, "db r1")
	shows(f.do("volume", "rm", "beta/db/data"), 2, "--yes")
	if r := f.do("volume", "rm", "beta/db/data", "--yes"); r.code == 0 || !strings.Contains(r.stderr, "in use") {
		t.Fatal(r)
	}
	shows(f.do("service", "rm", "beta", "--yes", "--wait"), 0, "removed db", "slipway volume rm beta/db/data")
	f.must("volume", "rm", "beta/db/data", "--yes")
	f.must("service", "rm", "beta", "--service", "web", "--yes", "--wait")
	f.eventually("the volume is deleted", func() bool { return f.must("volume", "ls", "-o", "name").stdout == "" })
	f.must("env", "rm", "beta", "--yes")
}
