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

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/agent/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runtime/runtimetest"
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

// away is an engine that can be away: a socket in front of the real one.
type away struct {
	t    testing.TB
	path string
	real string

	mu    sync.Mutex
	ln    net.Listener
	conns map[net.Conn]bool
	deaf  string // who asks for this is cut off instead of answered, once
	group errgroup.Group
}

// engineSocket is where the engine listens.
func engineSocket() string {
	if path, ok := strings.CutPrefix(os.Getenv("DOCKER_HOST"), "unix://"); ok {
		return path
	}
	return "/var/run/docker.sock"
}

func newAway(t testing.TB) *away {
	t.Helper()
	// Paths of sockets are short.
	dir, err := os.MkdirTemp("", "slipway-")
	if err != nil {
		t.Fatal(err)
	}
	a := &away{t: t, path: filepath.Join(dir, "d.sock"), real: engineSocket(), conns: map[net.Conn]bool{}}
	a.come()
	t.Cleanup(func() {
		a.leave()
		if err := errors.Join(a.group.Wait(), os.RemoveAll(dir)); err != nil {
			t.Error(err)
		}
	})
	return a
}

func (a *away) come() {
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

func (a *away) serve(c net.Conn) {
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
	asked := &asked{Writer: up, of: a}
	g.Go(pipe(asked, c))
	g.Go(pipe(&answers{Writer: c, to: asked}, up))
	_ = g.Wait()
}

// asked sees on a connection whether the engine is asked for what it shall not answer.
type asked struct {
	io.Writer
	of   *away
	deaf atomic.Bool
}

func (a *asked) Write(b []byte) (int, error) {
	a.of.mu.Lock()
	if a.of.deaf != "" && bytes.Contains(b, []byte(a.of.deaf)) {
		a.deaf.Store(true)
		a.of.deaf = ""
	}
	a.of.mu.Unlock()
	return a.Writer.Write(b)
}

type answers struct {
	io.Writer
	to *asked
}

func (a *answers) Write(b []byte) (int, error) {
	if a.to.deaf.Load() {
		return 0, io.ErrClosedPipe
	}
	return a.Writer.Write(b)
}

// leave refuses everybody and cuts all that is under way.
func (a *away) leave() {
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

// The engine goes away in the middle: nothing is lost, nothing comes twice, and
// the exit code is the true one.
//
//test:suite integration
func TestEngineAway(t *testing.T) {
	t.Parallel()
	runtimetest.NeedImage(t)
	engine := newAway(t)
	cfg := fleet()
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
	engine.leave()
	if err := os.WriteFile(dir+"/go", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Ping(t.Context()); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("Ping of an engine that is away: %v", err)
	}
	engine.come()
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	lines := strings.Fields(out.String())
	if len(lines) != 4000 || lines[0] != "1" || lines[1999] != "2000" || lines[3999] != "4000" {
		t.Errorf("%d lines", len(lines))
	}
}

// A container that the engine took along when it went is not the step's failure;
// nor is one that somebody killed.
//
//test:suite integration
func TestKilledFromOutside(t *testing.T) {
	t.Parallel()
	runtimetest.NeedImage(t)
	engine := newAway(t)
	cfg := fleet()
	cfg.Host = "unix://" + engine.path
	r := open(t, cfg)
	for _, tt := range []struct {
		away bool
		want ci.Reason
	}{{true, ci.ReasonDockerRestarted}, {false, ci.ReasonInfra}} {
		h := start(t, r, runtime.Spec{Image: runtimetest.Image, Script: "sleep 600"})
		var g errgroup.Group
		g.Go(func() error {
			e, err := r.Wait(t.Context(), h)
			if e.Code != 137 || e.Reason != tt.want {
				t.Errorf("engine away %t: %+v, want code 137 and reason %s", tt.away, e, tt.want)
			}
			return err
		})
		if tt.away {
			engine.leave()
		}
		cli(t, "kill", h.ID)
		if tt.away {
			engine.come()
		}
		if err := g.Wait(); err != nil {
			t.Error(err)
		}
	}
}

// A step that was told to end by somebody else has not ended by itself, whatever it
// answered; one that tells itself has.
//
//test:suite integration
func TestToldFromOutside(t *testing.T) {
	t.Parallel()
	runtimetest.NeedImage(t)
	engine := newAway(t)
	cfg := fleet()
	cfg.Host = "unix://" + engine.path
	r := open(t, cfg)
	const loop = "touch /w/up; while :; do sleep 0.05; done"
	for _, tt := range []struct {
		script string
		away   bool
		code   int
		want   ci.Reason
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
				t.Errorf("%q, engine away %t: %+v, want code %d and reason %q", tt.script, tt.away, e, tt.code, tt.want)
			}
			return err
		})
		if tt.want != "" {
			eventually(t, "the step is up", func() bool { _, err := os.Stat(dir + "/up"); return err == nil })
			if tt.away {
				engine.leave()
			}
			cli(t, "stop", h.ID)
			if tt.away {
				engine.come()
			}
		}
		if err := g.Wait(); err != nil {
			t.Error(err)
		}
	}
}

// An engine that starts a step and is gone before it says so has started it: who takes
// that for a failure has the step run elsewhere, too.
//
//test:suite integration
func TestStartUnanswered(t *testing.T) {
	t.Parallel()
	runtimetest.NeedImage(t)
	engine := newAway(t)
	cfg := fleet()
	cfg.Host = "unix://" + engine.path
	r := open(t, cfg)
	h := prepare(t, r, runtime.Spec{Image: runtimetest.Image, Script: "exit 9"})
	engine.leave() // and of this one it is known
	// A start that is sent through a connection of before may have arrived: it would wait.
	if _, err := r.List(t.Context()); err == nil {
		t.Error("the engine is not away")
	}
	problem(t, r.Start(t.Context(), h), ci.ReasonInfra, "Cannot connect")
	engine.come()
	engine.mu.Lock()
	engine.deaf = "/start HTTP"
	engine.mu.Unlock()
	if err := r.Start(t.Context(), h); err != nil {
		t.Errorf("Start: %v", err)
	}
	if e, err := r.Wait(t.Context(), h); err != nil || e.Code != 9 || e.Reason != "" {
		t.Errorf("Wait = %+v, %v, want code 9", e, err)
	}
}

// An engine that hangs does not keep a step that has not begun: another agent may have it.
func TestEngineHangs(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "slipway-") // paths of sockets are short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ln, err := net.Listen("unix", dir+"/d.sock") // whose callers wait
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

// An engine that is upgraded under an agent may not speak any more what the old one did.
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

//test:suite integration
func TestOwnObjectsOnly(t *testing.T) {
	t.Parallel()
	runtimetest.NeedImage(t)
	cfg := fleet()
	r := open(t, cfg)
	h := prepare(t, r, runtime.Spec{Image: runtimetest.Image, Command: []string{"true"}})
	// A child of a step with its labels, as the gate makes it.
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
	// The name is taken by somebody else.
	id := ci.AttemptID("test-" + random())
	foreign := cli(t, "create", "--name", "slipway-"+string(id), runtimetest.Image)
	t.Cleanup(func() { cli(t, "rm", "-f", foreign) })
	_, err = r.Prepare(t.Context(), runtime.Spec{Attempt: id, Image: runtimetest.Image, Pull: ci.PullNever, Command: []string{"true"}, Dir: t.TempDir()})
	problem(t, err, ci.ReasonInfra, "does not own")
	if _, err := docker.New(docker.Config{}); ci.KindOf(err) != ci.Invalid {
		t.Errorf("New without ids: %v", err)
	}
}
