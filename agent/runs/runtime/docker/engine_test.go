package docker_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

var quiet = log.New(io.Discard, "", 0)

func random() string { return strings.ToLower(rand.Text()) }

type text struct{ strings.Builder }

func (o *text) Write(batch ...runtime.Record) error {
	for _, r := range batch {
		o.Builder.Write(r.Data)
		if !r.Partial {
			o.WriteByte('\n')
		}
	}
	return nil
}

func prepare(t testing.TB, r *docker.Runtime, s runtime.Spec) runtime.Handle {
	t.Helper()
	s.Attempt = ci.AttemptID("test-" + random())
	s.Dir = t.TempDir()
	if s.Pull == "" {
		s.Pull = ci.PullNever
	}
	h, err := r.Prepare(t.Context(), s)
	if err != nil {
		t.Fatalf("Prepare: %v", err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := r.Remove(ctx, h); err != nil {
			t.Errorf("Remove: %v", err)
		}
	})
	return h
}

func start(t testing.TB, r *docker.Runtime, s runtime.Spec) runtime.Handle {
	t.Helper()
	h := prepare(t, r, s)
	if err := r.Start(t.Context(), h); err != nil {
		t.Fatalf("Start: %v", err)
	}
	return h
}

func run(t testing.TB, r *docker.Runtime, s runtime.Spec) (string, runtime.Exit) {
	t.Helper()
	h := start(t, r, s)
	var out text
	if err := r.Logs(t.Context(), h, "", &out); err != nil {
		t.Errorf("Logs: %v", err)
	}
	e, err := r.Wait(t.Context(), h)
	if err != nil {
		t.Fatalf("Wait: %v", err)
	}
	return out.String(), e
}

// flakyEngine is a proxy to the real engine that can simulate outages.
type flakyEngine struct {
	t    testing.TB
	path string
	real string

	mu             sync.Mutex
	ln             net.Listener
	conns          map[net.Conn]bool
	dropResponseTo string // the next request that contains this is disconnected instead of answered
	group          errgroup.Group
}

// engineSocket is where the engine listens.
func engineSocket() string {
	if path, ok := strings.CutPrefix(os.Getenv("DOCKER_HOST"), "unix://"); ok {
		return path
	}
	return "/var/run/docker.sock"
}

func newFlakyEngine(t testing.TB) *flakyEngine {
	t.Helper()
	// Socket paths have a length limit.
	dir, err := os.MkdirTemp("", "slipway-")
	if err != nil {
		t.Fatal(err)
	}
	a := &flakyEngine{t: t, path: filepath.Join(dir, "d.sock"), real: engineSocket(), conns: map[net.Conn]bool{}}
	a.listen()
	t.Cleanup(func() {
		a.disconnect()
		if err := errors.Join(a.group.Wait(), os.RemoveAll(dir)); err != nil {
			t.Error(err)
		}
	})
	return a
}

func (a *flakyEngine) listen() {
	ln, err := net.Listen("unix", a.path)
	if err != nil {
		a.t.Error(err)
		return
	}
	a.mu.Lock()
	a.ln = ln
	a.mu.Unlock()
	a.group.Go(func() error {
		for {
			c, err := ln.Accept()
			if err != nil {
				return nil
			}
			a.group.Go(func() error { a.serve(c); return nil })
		}
	})
}

func (a *flakyEngine) serve(c net.Conn) {
	up, err := net.Dial("unix", a.real)
	if err != nil {
		_ = c.Close()
		return
	}
	a.mu.Lock()
	a.conns[c], a.conns[up] = true, true
	gone := a.ln == nil
	a.mu.Unlock()
	if gone {
		_, _ = c.Close(), up.Close()
	}
	var g errgroup.Group
	pipe := func(to io.Writer, from io.Reader) func() error {
		return func() error {
			_, _ = io.Copy(to, from)
			_, _ = c.Close(), up.Close()
			return nil
		}
	}
	asked := &requestMatcher{Writer: up, of: a}
	g.Go(pipe(asked, c))
	g.Go(pipe(&responseDropper{Writer: c, to: asked}, up))
	_ = g.Wait()
}

// requestMatcher watches a connection for dropResponseTo.
type requestMatcher struct {
	io.Writer
	of             *flakyEngine
	dropResponseTo atomic.Bool
}

func (a *requestMatcher) Write(b []byte) (int, error) {
	a.of.mu.Lock()
	if a.of.dropResponseTo != "" && bytes.Contains(b, []byte(a.of.dropResponseTo)) {
		a.dropResponseTo.Store(true)
		a.of.dropResponseTo = ""
	}
	a.of.mu.Unlock()
	return a.Writer.Write(b)
}

type responseDropper struct {
	io.Writer
	to *requestMatcher
}

func (a *responseDropper) Write(b []byte) (int, error) {
	if a.to.dropResponseTo.Load() {
		return 0, io.ErrClosedPipe
	}
	return a.Writer.Write(b)
}

// disconnect refuses new connections and closes the open ones.
func (a *flakyEngine) disconnect() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ln != nil {
		_ = a.ln.Close()
		a.ln = nil
	}
	for c := range a.conns {
		_ = c.Close()
	}
	clear(a.conns)
}

// An engine outage during a step loses and repeats no output, and the exit code is correct.
func TestEngineUnavailable(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	runtimetest.NeedImage(t)
	engine := newFlakyEngine(t)
	cfg := newConfig()
	cfg.Host = "unix://" + engine.path
	r := open(t, cfg)
	dir := t.TempDir()
	h := start(t, r, runtime.Spec{
		Image: runtimetest.Image, WorkDir: "/w", Mounts: []runtime.Mount{{Source: dir, Target: "/w"}},
		Script: "seq 1 2000; while [ ! -e go ]; do sleep 0.05; done; seq 2001 4000; exit 7",
	})
	var out text
	first := make(chan bool)
	var g errgroup.Group
	g.Go(func() error {
		sink := runtimetest.Each(func(rec runtime.Record) error {
			if string(rec.Data) == "2000" {
				close(first)
			}
			return out.Write(rec)
		})
		return r.Logs(t.Context(), h, "", sink)
	})
	g.Go(func() error {
		e, err := r.Wait(t.Context(), h)
		if e.Code != 7 || e.Reason != "" {
			t.Errorf("Wait = %+v, want code 7", e)
		}
		return err
	})
	select {
	case <-first:
	case <-time.After(time.Minute):
		t.Fatal("no log")
	}
	engine.disconnect()
	if err := os.WriteFile(dir+"/go", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Ping(t.Context()); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("Ping of an engine that is away: %v", err)
	}
	engine.listen()
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	lines := strings.Fields(out.String())
	if len(lines) != 4000 || lines[0] != "1" || lines[1999] != "2000" || lines[3999] != "4000" {
		t.Errorf("%d lines", len(lines))
	}
}

// A container killed by an engine shutdown or another client is not the step's failure.
func TestKilledFromOutside(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	runtimetest.NeedImage(t)
	engine := newFlakyEngine(t)
	cfg := newConfig()
	cfg.Host = "unix://" + engine.path
	r := open(t, cfg)
	for _, tt := range []struct {
		flakyEngine bool
		want        ci.Reason
	}{{true, ci.ReasonDockerRestarted}, {false, ci.ReasonInfra}} {
		h := start(t, r, runtime.Spec{Image: runtimetest.Image, Script: "sleep 600"})
		var g errgroup.Group
		g.Go(func() error {
			e, err := r.Wait(t.Context(), h)
			if e.Code != 137 || e.Reason != tt.want {
				t.Errorf("engine away %t: %+v, want code 137 and reason %s", tt.flakyEngine, e, tt.want)
			}
			return err
		})
		if tt.flakyEngine {
			engine.disconnect()
		}
		cli(t, "kill", h.ID)
		if tt.flakyEngine {
			engine.listen()
		}
		if err := g.Wait(); err != nil {
			t.Error(err)
		}
	}
}

// A step stopped from outside does not keep its exit code, but one that signals its own init does.
func TestStoppedFromOutside(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	runtimetest.NeedImage(t)
	engine := newFlakyEngine(t)
	cfg := newConfig()
	cfg.Host = "unix://" + engine.path
	r := open(t, cfg)
	const loop = "touch /w/up; while :; do sleep 0.05; done"
	for _, tt := range []struct {
		script      string
		flakyEngine bool
		code        int
		want        ci.Reason
	}{
		{"trap 'exit 0' TERM; " + loop, true, 0, ci.ReasonDockerRestarted},
		{"trap 'exit 0' TERM; " + loop, false, 0, ci.ReasonInfra},
		{"trap 'exit 1' TERM; " + loop, false, 1, ci.ReasonInfra},
		{"trap 'exit 0' TERM; kill 1; " + loop, false, 0, ""},
	} {
		dir := t.TempDir()
		h := start(t, r, runtime.Spec{Image: runtimetest.Image, Script: tt.script, Mounts: []runtime.Mount{{Source: dir, Target: "/w"}}})
		var g errgroup.Group
		g.Go(func() error {
			e, err := r.Wait(t.Context(), h)
			if e.Code != tt.code || e.Reason != tt.want {
				t.Errorf("%q, engine away %t: %+v, want code %d and reason %q", tt.script, tt.flakyEngine, e, tt.code, tt.want)
			}
			return err
		})
		if tt.want != "" {
			eventually(t, "the step is up", func() bool { _, err := os.Stat(dir + "/up"); return err == nil })
			if tt.flakyEngine {
				engine.disconnect()
			}
			cli(t, "stop", h.ID)
			if tt.flakyEngine {
				engine.listen()
			}
		}
		if err := g.Wait(); err != nil {
			t.Error(err)
		}
	}
}

// Start succeeds if the engine starts the container but does not respond. Reporting a failure would
// make the step run twice.
func TestStartUnanswered(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	runtimetest.NeedImage(t)
	engine := newFlakyEngine(t)
	cfg := newConfig()
	cfg.Host = "unix://" + engine.path
	r := open(t, cfg)
	h := prepare(t, r, runtime.Spec{Image: runtimetest.Image, Script: "exit 9"})
	engine.disconnect() // this start is known not to reach the engine
	// Use up the old connections first: a start sent on one might have arrived, so Start would wait.
	if _, err := r.List(t.Context()); err == nil {
		t.Error("the engine is not away")
	}
	problem(t, r.Start(t.Context(), h), ci.ReasonInfra, "Cannot connect")
	engine.listen()
	engine.mu.Lock()
	engine.dropResponseTo = "/start HTTP"
	engine.mu.Unlock()
	if err := r.Start(t.Context(), h); err != nil {
		t.Errorf("Start: %v", err)
	}
	if e, err := r.Wait(t.Context(), h); err != nil || e.Code != 9 || e.Reason != "" {
		t.Errorf("Wait = %+v, %v, want code 9", e, err)
	}
}

// Prepare times out on a hung engine, so that another agent can run the step.
func TestEngineHangs(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "slipway-") // socket paths have a length limit
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ln, err := net.Listen("unix", dir+"/d.sock") // never accepts, so clients hang
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	r, err := docker.New(docker.Config{Cluster: "c", Agent: "a", Host: "unix://" + dir + "/d.sock"})
	if err != nil {
		t.Fatal(err)
	}
	r.Answer(10 * time.Millisecond)
	_, err = r.Prepare(t.Context(), runtime.Spec{Attempt: "a", Image: "image", Dir: dir})
	problem(t, err, ci.ReasonInfra, "the Docker engine has not answered for 10ms")
}

// An upgraded engine may reject the API version that the agent had negotiated.
func TestEngineUpgraded(t *testing.T) {
	t.Parallel()
	var speaks atomic.Value
	speaks.Store("1.41")
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		version, _ := speaks.Load().(string)
		w.Header().Set("Api-Version", version)
		w.Header().Set("Content-Type", "application/json")
		if q.URL.Path != "/_ping" && !strings.HasPrefix(q.URL.Path, "/v"+version+"/") {
			w.WriteHeader(http.StatusBadRequest)
			_, _ = io.WriteString(w, `{"message":"client version is too old"}`)
			return
		}
		_, _ = io.WriteString(w, "[]")
	}))
	defer engine.Close()
	r, err := docker.New(docker.Config{Cluster: "c", Agent: "a", Host: "tcp://" + engine.Listener.Addr().String()})
	if err != nil {
		t.Fatal(err)
	}
	for _, version := range []string{"1.41", "1.44", "1.44", "1.43"} {
		speaks.Store(version)
		if err := r.Sweep(t.Context()); err != nil {
			t.Errorf("an engine that speaks %s: %v", version, err)
		}
	}
	if err := r.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestOwnObjectsOnly(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	runtimetest.NeedImage(t)
	cfg := newConfig()
	r := open(t, cfg)
	h := prepare(t, r, runtime.Spec{Image: runtimetest.Image, Command: []string{"true"}})
	// A step's child, with the labels that the Docker proxy adds.
	child := cli(t, "create", "--label", docker.LabelCluster+"="+cfg.Cluster, "--label", docker.LabelAgent+"="+string(cfg.Agent),
		"--label", docker.LabelAttempt+"="+string(h.Attempt), runtimetest.Image)
	t.Cleanup(func() { cli(t, "rm", "-f", child) })
	got, err := r.List(t.Context())
	if err != nil || len(got) != 1 || got[h.Attempt].ID != h.ID {
		t.Errorf("List = %v, %v, want the step's container alone", got, err)
	}
	neighbour := cfg
	neighbour.Agent = "another"
	if got, err := open(t, neighbour).List(t.Context()); err != nil || len(got) != 0 {
		t.Errorf("another agent lists %v, %v", got, err)
	}
	// An unrelated container has the name.
	id := ci.AttemptID("test-" + random())
	foreign := cli(t, "create", "--name", "slipway-"+string(id), runtimetest.Image)
	t.Cleanup(func() { cli(t, "rm", "-f", foreign) })
	_, err = r.Prepare(t.Context(), runtime.Spec{Attempt: id, Image: runtimetest.Image, Pull: ci.PullNever, Command: []string{"true"}, Dir: t.TempDir()})
	problem(t, err, ci.ReasonInfra, "does not own")
	if _, err := docker.New(docker.Config{}); ci.KindOf(err) != ci.Invalid {
		t.Errorf("New without ids: %v", err)
	}
}
