package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

// hello calls Hello on the fixture's gateway.
func (p *fixture) hello(t *testing.T) Hello {
	t.Helper()
	c := NewClient(p.socket())
	defer c.Disconnect()
	hello, err := c.Hello(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return hello
}

func mustOpenLink(t *testing.T, l *Links, a Attempt) Opened {
	t.Helper()
	o, err := l.Open(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func TestLinkAdopts(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	a := p.attempt(t, "a")
	l, stop := p.startLinks(t, command(t, "one"))
	o := mustOpenLink(t, l, a)
	pid := p.hello(t).PID
	stop()
	if code := callStepAPI(t, o, "token-a"); code != 200 {
		t.Errorf("without an agent: %d", code)
	}
	l, stop = p.startLinks(t, command(t, "one"), "a")
	if diff := cmp.Diff(o, mustOpenLink(t, l, a)); diff != "" {
		t.Errorf("opened by the next agent: %s", diff)
	}
	if now := p.hello(t).PID; now != pid {
		t.Errorf("gateway %d before, %d now", pid, now)
	}
	if err := l.Close(t.Context(), "a"); err != nil {
		t.Error(err)
	}
	stop()
	if isListening(p.socket()) {
		t.Error("a gateway without attempts outlives its agent")
	}
	if left, err := os.ReadDir(p.RuntimeDir); err == nil {
		t.Errorf("it left %v", left)
	}
}

// A call canceled by its step does not count as a gateway failure.
func TestLinkStaysWhenACallerGivesUp(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	l, _ := p.startLinks(t, command(t, "one"))
	mustOpenLink(t, l, p.attempt(t, "a"))
	l.own.mu.Lock()
	up := l.own.conn
	l.own.mu.Unlock()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := l.Puts(ctx, "a"); err == nil {
		t.Error("an answer without a question")
	}
	if up.ctx.Err() != nil {
		t.Error("the link was given up")
	}
	if err := l.Close(t.Context(), "a"); err != nil {
		t.Error(err)
	}
}

func TestLinkForgetsUnknown(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	l, stop := p.startLinks(t, command(t, "one"))
	o := mustOpenLink(t, l, p.attempt(t, "a"))
	stop()
	l, _ = p.startLinks(t, command(t, "one")) // its journal has no attempt
	mustOpenLink(t, l, p.attempt(t, "b"))
	if code := callStepAPI(t, o, "token-a"); code != 0 {
		t.Errorf("an attempt that is in no journal: %d", code)
	}
}

func TestLinkAfterACrash(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	a := p.attempt(t, "a")
	l, _ := p.startLinks(t, command(t, "one"))
	o := mustOpenLink(t, l, a)
	mustOpenLink(t, l, p.attempt(t, "b"))
	dead := p.hello(t).PID
	if err := syscall.Kill(dead, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the doors are open again", func() bool { return callStepAPI(t, o, "token-a") == 200 })
	if err := p.put(t, a, o, "x", "after"); err != nil || p.store.object("/b/c/a/x") != "after" {
		t.Errorf("at the same address: %v", err)
	}
	if diff := cmp.Diff(o, mustOpenLink(t, l, a)); diff != "" {
		t.Error(diff)
	}
	if pid := p.hello(t).PID; pid == dead {
		t.Error("the process is the same")
	}
	for _, id := range []ci.AttemptID{"a", "b"} {
		if err := l.Close(t.Context(), id); err != nil {
			t.Error(err)
		}
	}
}

// A hung gateway is killed, because it would block all new steps on the host.
func TestLinkEndsASilentGateway(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	l, stop := p.startLinks(t, command(t, "one"))
	a := p.attempt(t, "a")
	o := mustOpenLink(t, l, a)
	hung := p.hello(t).PID
	stop()
	if err := syscall.Kill(hung, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	p.helloTimeout = 100 * time.Millisecond
	l, _ = p.startLinks(t, command(t, "one"), "a")
	if diff := cmp.Diff(o, mustOpenLink(t, l, a)); diff != "" {
		t.Error(diff)
	}
	if code := callStepAPI(t, o, "token-a"); code != 200 {
		t.Errorf("the step that runs: %d", code)
	}
	if now := p.hello(t).PID; now == hung {
		t.Error("the process is the same")
	}
	if err := l.Close(t.Context(), "a"); err != nil {
		t.Error(err)
	}
}

// Endpoints left open by an earlier agent can be closed even before the link is up.
func TestLinkClosesBeforeItIsUp(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	l, stop := p.startLinks(t, command(t, "one"))
	mustOpenLink(t, l, p.attempt(t, "a"))
	for range 5 {
		opened := mustOpenLink(t, l, p.attempt(t, "b"))
		stop()
		l, stop = p.startLinks(t, command(t, "one"), "a", "b")
		if err := l.Close(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(opened.Folder); !errors.Is(err, fs.ErrNotExist) {
			t.Fatalf("its folder is still there: %v", err)
		}
	}
	if err := l.Close(t.Context(), "a"); err != nil {
		t.Error(err)
	}
}

// A gateway with another protocol version keeps its attempts and receives no calls but Hello.
func TestLinksBesideAnotherProtocol(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	f := layout{p.RuntimeDir, filepath.Join(p.RuntimeDir, "another"), p.Dir}
	if err := errors.Join(f.open(), f.addRecord("old")); err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(f.home, socketName)
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	alien := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/hello" {
			t.Errorf("it is asked for %s", r.URL.Path)
		}
		_ = json.NewEncoder(w).Encode(Hello{Protocol: 99, Build: "of tomorrow", PID: 1})
	})}
	tasks := lifecycle.NewTasks(t.Context())
	tasks.Go("alien", func(context.Context) { _ = alien.Serve(listener) })
	defer func() {
		_ = alien.Close()
		_ = tasks.Wait()
	}()
	l, stop := p.startLinks(t, command(t, "one"), "old")
	o := mustOpenLink(t, l, p.attempt(t, "a"))
	if code := callStepAPI(t, o, "token-a"); code != 200 {
		t.Errorf("a new attempt: %d", code)
	}
	if err := l.Close(t.Context(), "a"); err != nil {
		t.Error(err)
	}
	stop()
	if !isListening(socket) {
		t.Error("the other one does not answer any more")
	}
}

func TestLinkSaysWhyItIsDown(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	if _, err := launch([]string{"/no/such/program"}, p.Dir, p.socket()); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("no program: %v", err)
	}
	l := newLink(LinkConfig{Config: p.Config, Command: []string{"/bin/false"}}, p.layout())
	if _, err := l.handshake(t.Context(), NewClient(l.socket)); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("a program that ends: %v", err)
	}
}

// A failed Configure is retried indefinitely, so it must not leak a connection.
func TestLinkLeavesNoConnection(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	if err := p.layout().open(); err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("unix", p.socket())
	if err != nil {
		t.Fatal(err)
	}
	var open atomic.Int32
	broken := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/hello" {
				reply(w, http.StatusOK, Hello{Protocol: Protocol})
				return
			}
			reply(w, http.StatusInternalServerError, callError{ci.Unavailable, "no such address"})
		}),
		ConnState: func(_ net.Conn, s http.ConnState) {
			switch s {
			case http.StateNew:
				open.Add(1)
			case http.StateClosed:
				open.Add(-1)
			case http.StateActive, http.StateIdle, http.StateHijacked:
			}
		},
	}
	tasks := lifecycle.NewTasks(t.Context())
	tasks.Go("broken", func(context.Context) { _ = broken.Serve(listener) })
	defer func() {
		_ = broken.Close()
		_ = tasks.Wait()
	}()
	l := newLink(LinkConfig{Config: p.Config, Command: []string{"/bin/false"}}, p.layout())
	if _, _, err := l.connect(t.Context()); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("it came up: %v", err)
	}
	eventually(t, "no connection is open", func() bool { return open.Load() == 0 })
}
