package gateway

import (
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
	"github.com/slipway-ci/slipway/shared/ci"
)

// After an upgrade, running steps keep their gateway and their streams, while new steps use the new build
// immediately. The old gateway exits after its last step. An agent that restarts in between finds both.
func TestLinksThroughAnUpgrade(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	p.Engine = p.engine(t)
	a, b := p.attempt(t, "a"), p.attempt(t, "b")
	a.Docker = &Docker{Labels: map[string]string{"io.slipway.attempt": "a"}}
	l, stop := p.startLinks(t, command(t, "one"))
	atOld := mustOpenLink(t, l, a)
	old, oldHome := p.hello(t), p.home()
	stream, err := throughSocket(atOld.Docker, http.MethodGet, "/events")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	stop()

	p.Build = "two"
	l, stop = p.startLinks(t, command(t, "two"), "a")
	atNew := mustOpenLink(t, l, b)
	now := p.hello(t)
	if now.PID == old.PID || now.Build != "two" || !slices.Equal(now.Attempts, []ci.AttemptID{"b"}) {
		t.Errorf("the next attempt is served by %+v, the one before by %+v", now, old)
	}
	stop()
	l, stop = p.startLinks(t, command(t, "two"), "a", "b")
	for want, of := range map[Opened]Attempt{atOld: a, atNew: b} {
		if diff := cmp.Diff(want, mustOpenLink(t, l, of)); diff != "" {
			t.Errorf("%s after a restart: %s", of.ID(), diff)
		}
		if code := callStepAPI(t, want, "token-"+string(of.ID())); code != 200 {
			t.Errorf("the API of %s: %d", of.ID(), code)
		}
		if err := p.put(t, of, want, "complete", "SUCCESS"); err != nil {
			t.Errorf("S3 of %s: %v", of.ID(), err)
		}
		if puts, err := l.Puts(t.Context(), of.ID()); err != nil || string(puts["complete"]) != "SUCCESS" {
			t.Errorf("reports of %s: %q, %v", of.ID(), puts, err)
		}
	}
	if again := p.hello(t); again.PID != now.PID {
		t.Errorf("gateway %d before the restart, %d after", now.PID, again.PID)
	}
	close(p.events)
	if text, err := io.ReadAll(stream.Body); err != nil || string(text) != "OK to the end" {
		t.Errorf("what streamed through it all: %q, %v", text, err)
	}

	if err := l.Close(t.Context(), "a"); err != nil {
		t.Error(err)
	}
	eventually(t, "the old one is gone after its last attempt", func() bool { return missing(oldHome) })
	if code := callStepAPI(t, atNew, "token-b"); code != 200 {
		t.Errorf("the new one after that: %d", code)
	}
	if err := l.Close(t.Context(), "b"); err != nil {
		t.Error(err)
	}
	stop()
	if left, err := filepath.Glob(filepath.Join(p.Dir, "*.lock")); err != nil || len(left) > 0 {
		t.Errorf("locks are left: %q, %v", left, err)
	}
}

// If the gateway and the agent are both killed and then upgraded, the endpoints reopen at the same addresses.
func TestLinksAfterACrashAndAnUpgrade(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	l, stop := p.startLinks(t, command(t, "one"))
	a := p.attempt(t, "a")
	o := mustOpenLink(t, l, a)
	mustOpenLink(t, l, p.attempt(t, "over"))
	dead, oldHome := p.hello(t).PID, p.home()
	stop()
	if err := syscall.Kill(dead, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it is dead", func() bool { return !isListening(p.socket()) })
	p.Build = "two"
	l, _ = p.startLinks(t, command(t, "two"), "a")
	if diff := cmp.Diff(o, mustOpenLink(t, l, a)); diff != "" {
		t.Error(diff)
	}
	if err := p.put(t, a, o, "x", "after"); err != nil {
		t.Errorf("at the same address: %v", err)
	}
	if err := l.Close(t.Context(), "a"); err != nil {
		t.Error(err)
	}
	eventually(t, "nothing of it is left", func() bool { return missing(oldHome) && missing(o.Folder) })
}

// LiveImages combines all gateways. After a gateway crash, the list is incomplete until that gateway's steps
// finish.
func TestLiveImages(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	p.Engine = p.engine(t)
	build := func(l *Links, id string) {
		t.Helper()
		a := p.attempt(t, id)
		a.Docker = &Docker{}
		res, err := throughSocket(mustOpenLink(t, l, a).Docker, http.MethodPost, "/build?t=of-"+id)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
	}
	l, stop := p.startLinks(t, command(t, "one"))
	build(l, "a")
	stop()
	p.Build = "two"
	l, _ = p.startLinks(t, command(t, "two"), "a")
	build(l, "b")
	eventually(t, "both are there", func() bool { _, err := l.LiveImages(t.Context()); return err == nil })
	if names, err := l.LiveImages(t.Context()); err != nil || !slices.Equal(names, []string{"of-a", "of-b"}) {
		t.Errorf("of two gateways: %q, %v", names, err)
	}
	if err := syscall.Kill(p.hello(t).PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	build(l, "c")
	if names, err := l.LiveImages(t.Context()); err == nil || !slices.Equal(names, []string{"of-a", "of-c"}) {
		t.Errorf("after a crash: %q, %v", names, err)
	}
	if images, err := l.Images(t.Context(), "c"); err != nil || !maps.Equal(images, dockerproxy.Images{"of-c": ""}) {
		t.Errorf("of one: %v, %v", images, err)
	}
	for _, id := range []ci.AttemptID{"a", "b"} {
		if err := l.Close(t.Context(), id); err != nil {
			t.Error(err)
		}
	}
	if names, err := l.LiveImages(t.Context()); err != nil || !slices.Equal(names, []string{"of-c"}) {
		t.Errorf("once it is over: %q, %v", names, err)
	}
}

// Disk cleanup calls LiveImages for each image, so it must not wait for a gateway.
func TestLiveImagesWithoutAGateway(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l, asked := NewLinks(LinkConfig{}), time.Now()
		if _, err := l.LiveImages(t.Context()); err == nil || time.Since(asked) > 0 {
			t.Errorf("after %s: %v", time.Since(asked), err)
		}
	})
}
