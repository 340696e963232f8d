//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// posingAsRootless serves the test's engine on a socket, and adds the option by which a rootless engine identifies itself.
func posingAsRootless(t *testing.T, socket string) {
	t.Helper()
	engine := strings.TrimPrefix(cmp.Or(os.Getenv("DOCKER_HOST"), "/var/run/docker.sock"), "unix://")
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", engine)
	}
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewUnstartedServer(&httputil.ReverseProxy{
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = "docker"
		},
		ModifyResponse: func(res *http.Response) error {
			if !strings.HasSuffix(res.Request.URL.Path, "/info") {
				return nil
			}
			defer res.Body.Close()
			info, err := io.ReadAll(res.Body)
			info = bytes.Replace(info, []byte(`"SecurityOptions":[`), []byte(`"SecurityOptions":["name=rootless",`), 1)
			res.Body = io.NopCloser(bytes.NewReader(info))
			res.Header.Del("Content-Length")
			return err
		},
	})
	_ = proxy.Listener.Close()
	proxy.Listener = listener
	proxy.Start()
	t.Cleanup(proxy.Close)
}

func TestE2EAgentSaysWhyItHasNoBuilds(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	f := startFleet(t, noDocker())
	posingAsRootless(t, f.path("d.sock"))
	dir := f.path("h1")
	f.kit(dir)
	doctor := func(settings string) (state, found string) {
		err := os.WriteFile(f.path("h1/agent.yaml"), []byte("private_engines: false\n"+settings), 0o600)
		if err != nil {
			t.Fatal(err)
		}
		var got struct {
			Findings []struct{ Check, State, Found string }
		}
		f.do("doctor", "--data", dir, "-o", "json").decode(t, &got)
		for _, finding := range got.Findings {
			if finding.Check == "builds" {
				return finding.State, finding.Found
			}
		}
		return "", ""
	}
	state, found := doctor("")
	if state != "ok" {
		t.Errorf("with the real engine, doctor has the state %q: %s", state, found)
	}

	const cause = "uses a rootless Docker engine"
	state, found = doctor("docker_host: unix://" + f.path("d.sock") + "\n")
	if state != "warn" || !strings.Contains(found, cause) {
		t.Errorf("with a rootless engine, doctor has the state %q: %s", state, found)
	}
	h := f.launch(&host{bin: f.bin, name: "h1", dir: dir, executors: "docker"}, true)
	h.says(cause)
	shown := f.must("agent", "show", "h1").stdout
	if !strings.Contains(shown, cause) {
		t.Errorf("the agent's details lack the cause:\n%s", shown)
	}
	run := f.startIn(f.newRepo(map[string]string{"Dockerfile": "FROM scratch\n"}), "steps: [{ id: image, build: . }]")
	var why string
	f.eventually("the step has the cause", func() bool {
		why = f.do("step", "why", run+"/image").stdout
		return strings.Contains(why, "agent h1 "+cause)
	})
	t.Log(why)
	if strings.Contains(why, "upgrade") {
		t.Error("the step asks for an upgrade")
	}
}
