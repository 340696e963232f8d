package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/gateway/stepapi"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const testTimeout = 30 * time.Second

// shortLived is the build whose gateway soon exits when it is idle. The others wait for the default
// time, so that they outlast a test's pauses on a busy machine.
const shortLived = "short-lived"

// TestMain also serves as the gateway process in these tests.
func TestMain(m *testing.M) {
	if len(os.Args) > 6 && os.Args[1] == "gate-process" {
		os.Exit(gateProcess(os.Args[2], os.Args[4], os.Args[6]))
	}
	needs.NoLeaks(m)
}

// gateProcess is `gate-process BUILD --dir DIR --socket SOCKET`.
func gateProcess(build, dir, socket string) int {
	if err := Detach(); err != nil {
		return 2
	}
	cfg := Config{Dir: dir, RuntimeDir: filepath.Dir(filepath.Dir(socket)), Build: build, Log: NewLog()}
	life := Life{Look: 20 * time.Millisecond}
	if build == shortLived {
		life.Alone = 1500 * time.Millisecond
	}
	if err := RunProcess(context.Background(), cfg, socket, life); err != nil {
		cfg.Log.Error("the gateway failed", "error", err)
		return 1
	}
	return 0
}

// command starts this test binary as a gateway.
func command(t *testing.T, build string) []string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return []string{self, "gate-process", build}
}

// fakeStore is an object store that accepts any signature.
type fakeStore struct {
	*httptest.Server
	mu            sync.Mutex
	objects       map[string]string
	authorization string // Authorization header of the last request
	refuses       bool   // reject every request
}

func newFakeStore(t *testing.T) *fakeStore {
	s := &fakeStore{objects: map[string]string{}}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.authorization = r.Header.Get("Authorization")
		switch {
		case s.refuses:
			w.WriteHeader(http.StatusForbidden)
		case r.Method == http.MethodPut:
			s.objects[r.URL.Path] = string(body)
			w.Header().Set("ETag", `"1"`)
		case r.Method == http.MethodGet:
			_, _ = io.WriteString(w, s.objects[r.URL.Path])
		}
	}))
	t.Cleanup(s.Close)
	return s
}

func (s *fakeStore) refuse() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuses = true
}

func (s *fakeStore) object(path string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.objects[path]
}

// fixture holds an agent's data directory and runtime directory.
type fixture struct {
	Config
	Engine       string
	store        *fakeStore
	events       chan struct{} // closed to let the engine's /events end
	helloTimeout time.Duration // for links; 0 means the default
	loopback     string        // unique, so that no parallel test takes the port of a restarting gateway
	network      string        // the host's address as containers see it; empty without containers
}

func (p *fixture) home() string   { return p.layout().home }
func (p *fixture) socket() string { return p.layout().socket() }

func newFixture(t *testing.T) *fixture {
	t.Helper()
	root, err := os.MkdirTemp("/tmp", "gw") // t.TempDir may be too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(root) })
	p := &fixture{Config: Config{Dir: root + "/agent", RuntimeDir: root + "/run", Build: "one", Log: slog.New(slog.NewTextHandler(t.Output(), nil))}, store: newFakeStore(t)}
	p.loopback = fmt.Sprintf("127.%d.%d.1", 1+rand.IntN(250), rand.IntN(256))
	for _, dir := range []string{p.Dir, p.RuntimeDir} {
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

func (p *fixture) setup() Setup {
	hosts := map[string]string{ci.ExecutorProcess: p.loopback}
	if p.network != "" {
		hosts[ci.ExecutorDocker] = p.network
	}
	return Setup{
		Engine: p.Engine,
		Bucket: objectstore.Config{Endpoint: p.store.URL, Region: "us-east-1", Bucket: "b", AccessKey: "real", SecretKey: "very secret", PathStyle: true},
		Hosts:  hosts,
	}
}

// attempt returns an attempt with step API and S3 access.
func (p *fixture) attempt(t *testing.T, id string) Attempt {
	t.Helper()
	return Attempt{
		Executor: ci.ExecutorProcess,
		API:      stepapi.Grant{Step: stepapi.Step{Attempt: ci.AttemptID(id), Step: "build"}, Token: "token-" + id, ReportDir: t.TempDir()},
		S3:       &S3{AccessKey: "KEY" + id, SecretKey: "secret", Bucket: "b", Prefix: "c/" + id},
	}
}

// put puts an object as the attempt would.
func (p *fixture) put(t *testing.T, a Attempt, o Opened, name, text string) error {
	t.Helper()
	b, err := objectstore.Open(t.Context(), objectstore.Config{
		Endpoint: o.Endpoint, Bucket: "b", AccessKey: a.S3.AccessKey, SecretKey: a.S3.SecretKey, PathStyle: true,
	})
	if err != nil {
		return err
	}
	defer b.Close()
	_, err = b.Put(t.Context(), a.S3.Prefix+"/"+name, strings.NewReader(text), int64(len(text)), objectstore.PutOptions{})
	return err
}

// callStepAPI calls an attempt's step API and returns the HTTP status, or 0 if the request fails.
func callStepAPI(t *testing.T, o Opened, token string) int {
	t.Helper()
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(o.Folder, stepapi.SocketName))
	}}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://step/v1/step", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+token)
	res, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return 0
	}
	_, err = io.Copy(io.Discard, res.Body)
	if err = errors.Join(err, res.Body.Close()); err != nil {
		t.Error(err)
	}
	return res.StatusCode
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	testkit.Within(t, testTimeout, what, ok)
}

// startGateway starts a gateway process that is killed when the test ends.
func (p *fixture) startGateway(t *testing.T) (*Client, *process) {
	t.Helper()
	socket := p.socket()
	child, err := launch(command(t, p.Build), p.Dir, socket)
	if err != nil {
		t.Fatal(err)
	}
	c := NewClient(socket)
	t.Cleanup(func() {
		c.Disconnect()
		if !child.exited() {
			_ = child.os.Kill()
			eventually(t, "the process is over", child.exited)
		}
		if text, err := os.ReadFile(filepath.Join(p.Dir, logName)); t.Failed() && err == nil {
			t.Logf("log of the gateway\n%s", text)
		}
	})
	eventually(t, "the gateway answers", func() bool {
		if child.exited() {
			text, _ := os.ReadFile(filepath.Join(p.Dir, logName))
			t.Fatalf("it has ended\n%s", text)
		}
		return isListening(socket)
	})
	return c, child
}

// startLinks runs the links until the returned function is called.
func (p *fixture) startLinks(t *testing.T, command []string, hold ...ci.AttemptID) (*Links, func()) {
	t.Helper()
	l := NewLinks(LinkConfig{Config: p.Config, Command: command, OnHint: func(Hint) {}})
	if p.helloTimeout > 0 {
		l.own.helloTimeout = p.helloTimeout
	}
	if err := l.Launch(); err != nil {
		t.Fatal(err)
	}
	l.Hold(p.setup(), hold)
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("link", func(ctx context.Context) {
		if err := l.Run(ctx); err != nil {
			t.Errorf("the link: %v", err)
		}
	})
	stop := sync.OnceFunc(func() {
		if err := tasks.Stop(); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return l, stop
}
