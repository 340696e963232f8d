package gateway

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
	"github.com/slipway-ci/slipway/shared/ci"
)

// engine starts a minimal fake Docker engine and returns its address.
func (p *fixture) engine(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("unix", filepath.Join(p.RuntimeDir, "engine.sock"))
	if err != nil {
		t.Fatal(err)
	}
	p.events = make(chan struct{})
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/images/") {
			http.NotFound(w, r)
			return
		}
		_, _ = io.WriteString(w, "OK")
		if r.URL.Path == "/events" {
			_ = http.NewResponseController(w).Flush()
			select {
			case <-p.events:
				_, _ = io.WriteString(w, " to the end")
			case <-r.Context().Done():
			}
		}
	}))
	_ = srv.Listener.Close()
	srv.Listener = l
	srv.Start()
	t.Cleanup(srv.Close)
	return "unix://" + l.Addr().String()
}

// throughSocket sends a request to the engine through a Docker socket.
func throughSocket(socket, method, path string) (*http.Response, error) {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	req, err := http.NewRequest(method, "http://docker"+path, nil)
	if err != nil {
		return nil, err
	}
	return (&http.Client{Transport: transport}).Do(req)
}

func ping(t *testing.T, socket string) string {
	t.Helper()
	res, err := throughSocket(socket, http.MethodGet, "/_ping")
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// A container has the socket's file mounted: after a crash of the gateway the same
// file must answer.
func TestDockerSocketOutlivesTheGateway(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	p.Engine = p.engine(t)
	a := p.attempt(t, "a")
	a.Docker = &Docker{Labels: map[string]string{"io.slipway.attempt": "a"}}
	l, _ := p.startLinks(t, command(t, "one"))
	o := mustOpenLink(t, l, a)
	// A hard link pins the inode, as a bind mount does.
	mounted := filepath.Join(p.RuntimeDir, "mounted.sock")
	if err := os.Link(o.Docker, mounted); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if got := ping(t, mounted); got != "OK" {
			t.Fatalf("the engine: %s", got)
		}
		if err := syscall.Kill(p.hello(t).PID, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the step API is open again", func() bool { return callStepAPI(t, o, "token-a") == 200 })
	}
	if got := ping(t, mounted); got != "OK" {
		t.Errorf("in the end: %s", got)
	}
	if err := l.Close(t.Context(), "a"); err != nil {
		t.Error(err)
	}
	if got := ping(t, mounted); got == "OK" {
		t.Error("the socket answers after Close")
	}
	if l.own.sockets["a"] != 0 {
		t.Error("the agent keeps the socket after Close")
	}
}

func TestCrashCountsAsLostEngine(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	p.Engine = p.engine(t)
	l, _ := p.startLinks(t, command(t, "one"))
	open := func(name string, docker *Docker) {
		a := p.attempt(t, name)
		a.Docker = docker
		mustOpenLink(t, l, a)
	}
	check := func(when string, want map[ci.AttemptID]bool) {
		for id, wantLost := range want {
			lost, err := l.EngineLost(t.Context(), id)
			if err != nil || lost != wantLost {
				t.Errorf("%s the crash, attempt %s: lost = %t, %v; want %t", when, id, lost, err, wantLost)
			}
		}
	}
	open("docker", &Docker{})
	open("plain", nil)
	check("before", map[ci.AttemptID]bool{"docker": false, "plain": false})

	crashed := p.hello(t).PID
	err := syscall.Kill(crashed, syscall.SIGKILL)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the gateway has exited", func() bool { return syscall.Kill(crashed, 0) != nil })
	open("later", &Docker{})
	check("after", map[ci.AttemptID]bool{"docker": true, "plain": false, "later": false})
}

// A clean shutdown also leaves the socket file in place.
func TestDockerSocketStaysWhenItIsClosed(t *testing.T) {
	t.Parallel()
	path := filepath.Join(newFixture(t).RuntimeDir, "d.sock")
	l, err := unixListener(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); err != nil {
		t.Error(err)
	}
}

// A gateway that reopens an existing socket does not know which images were used through it.
func TestImagesOfAnEarlierGateway(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	a := p.attempt(t, "a")
	a.Docker = &Docker{}
	for _, want := range []dockerproxy.Images{{}, nil} {
		s, err := NewServer(p.Config)
		if err != nil {
			t.Fatal(err)
		}
		mustConfigure(t, p, s)
		mustOpen(t, s, a)
		if all, err := s.Images(t.Context()); err != nil || !cmp.Equal(all, map[ci.AttemptID]dockerproxy.Images{"a": want}) {
			t.Errorf("%#v, %v; want %#v", all, err, want)
		}
		if err := s.Shutdown(); err != nil {
			t.Error(err)
		}
	}
}
