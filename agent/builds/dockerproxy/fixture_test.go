package dockerproxy

import (
	"context"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

const testImage = "slipway-test/busybox:latest"

// fixture is a proxy that serves a socket until the test ends.
type fixture struct {
	t       testing.TB
	Attempt string
	Socket  string
	Labels  map[string]string
	Proxy   *Proxy
	tasks   *lifecycle.Tasks
	stop    func()
}

// open serves cfg on a socket of its own; Socket and Labels are filled in.
func open(t testing.TB, cfg Config) *fixture {
	t.Helper()
	b := &fixture{t: t, Attempt: id.New(), Socket: filepath.Join(shortDir(t), "docker.sock")}
	b.Labels = map[string]string{"io.slipway.attempt": b.Attempt, "io.slipway.cluster": "test-dockerproxy"}
	cfg.Labels, cfg.Socket = b.Labels, b.Socket
	var err error
	if b.Proxy, err = New(cfg); err != nil {
		t.Fatal(err)
	}
	b.Proxy.restart = time.Minute // a busy machine must not look like a lost engine
	l := listen(t, b.Socket)
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	tasks := lifecycle.NewTasks(ctx)
	b.tasks = tasks
	tasks.Go("proxy", func(ctx context.Context) {
		if err := b.Proxy.Serve(ctx, l); err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
	b.stop = func() {
		cancel()
		if err := tasks.Wait(); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(func() {
		b.stop()
		_ = tasks.Stop()
	})
	return b
}

// with returns a copy of the fixture for a subtest.
func (b *fixture) with(t testing.TB) *fixture {
	other := *b
	other.t = t
	return &other
}

// shortDir returns a directory with a short path, because socket paths are limited to 107 bytes.
func shortDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "dp")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func listen(t testing.TB, socket string) net.Listener {
	t.Helper()
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// client speaks HTTP to the proxy, each request on a connection of its own.
func (b *fixture) client() *http.Client {
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return b.dial(ctx) },
	}}
}

func (b *fixture) dial(ctx context.Context) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "unix", b.Socket)
}

// command returns a command that reaches the engine through the proxy.
func (b *fixture) command(name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(b.t.Context(), name, args...)
	cmd.Env = append(os.Environ(), "DOCKER_HOST=unix://"+b.Socket)
	return cmd
}

// docker runs the Docker CLI through the proxy and returns its output.
func (b *fixture) docker(args ...string) string {
	b.t.Helper()
	return b.output(b.command("docker", args...))
}

func (b *fixture) output(cmd *exec.Cmd) string {
	b.t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		b.t.Fatalf("%s: %v\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// sweep removes the attempt's objects, bypassing the proxy. Every object is labeled, so nothing is left.
func (b *fixture) sweep() {
	filter := "label=io.slipway.attempt=" + b.Attempt
	for _, kind := range [][]string{
		{"ps", "-aq", "--filter", filter}, {"network", "ls", "-q", "--filter", filter}, {"volume", "ls", "-q", "--filter", filter},
	} {
		out, err := exec.Command("docker", kind...).CombinedOutput()
		if err != nil {
			b.t.Errorf("docker %v: %v\n%s", kind, err, out)
		}
		for _, id := range strings.Fields(string(out)) {
			rm := []string{kind[0], "rm", "-f", id}
			switch kind[0] {
			case "ps":
				rm = []string{"rm", "-fv", id}
			case "network":
				rm = []string{"network", "rm", id}
			}
			if out, err := exec.Command("docker", rm...).CombinedOutput(); err != nil {
				b.t.Errorf("docker %v: %v\n%s", rm, err, out)
			}
		}
	}
}
