package gateway

import (
	"context"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// Control has two implementations, which must not differ.
func TestControl(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, open := range map[string]func(t *testing.T, p *fixture) Control{
		"in the process": func(t *testing.T, p *fixture) Control {
			s, err := NewServer(p.Config)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() {
				if err := s.Shutdown(); err != nil {
					t.Error(err)
				}
			})
			return s
		},
		"as a process": func(t *testing.T, p *fixture) Control {
			c, _ := p.startGateway(t)
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			for name, test := range map[string]func(t *testing.T, p *fixture, c Control){
				"doors": controlEndpoints, "hints": controlHints, "bodies": controlBodies, "images": controlImages,
				"engine lost": controlEngineLost, "keep": controlKeep, "credentials": controlCredentials, "stop": controlStop,
			} {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					p := newFixture(t)
					test(t, p, open(t, p))
				})
			}
		})
	}
}

func mustConfigure(t *testing.T, p *fixture, c Control) {
	t.Helper()
	if _, err := c.Configure(t.Context(), p.setup()); err != nil {
		t.Fatal(err)
	}
}

func mustOpen(t *testing.T, c Control, a Attempt) Opened {
	t.Helper()
	o, err := c.Open(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func controlEndpoints(t *testing.T, p *fixture, c Control) {
	ctx, a := t.Context(), p.attempt(t, "a")
	if _, err := c.Open(ctx, a); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("before Configure: %v", err)
	}
	first, err := c.Configure(ctx, p.setup())
	if err != nil {
		t.Fatal(err)
	}
	o := mustOpen(t, c, a)
	again, err := c.Configure(ctx, p.setup())
	if diff := cmp.Diff(first, again); err != nil || diff != "" {
		t.Errorf("a second Configure (%v): %s", err, diff)
	}
	if diff := cmp.Diff(o, mustOpen(t, c, a)); diff != "" {
		t.Errorf("a second Open: %s", diff)
	}
	if want := "http://" + first[ci.ExecutorProcess]; o.Endpoint != want {
		t.Errorf("endpoint %s, want %s", o.Endpoint, want)
	}
	if code := callStepAPI(t, o, "token-a"); code != 200 {
		t.Errorf("the step API: %d", code)
	}
	if err := p.put(t, a, o, "x", "text"); err != nil || p.store.object("/b/c/a/x") != "text" {
		t.Errorf("put: %v, %q", err, p.store.object("/b/c/a/x"))
	}
	if hello, err := c.Hello(ctx); err != nil || hello.Protocol != Protocol || hello.Build != "one" || !slices.Equal(hello.Attempts, []ci.AttemptID{"a"}) {
		t.Errorf("hello %+v, %v", hello, err)
	}
	for range 2 {
		if err := c.Close(ctx, "a"); err != nil {
			t.Error(err)
		}
	}
	if code := callStepAPI(t, o, "token-a"); code != 0 {
		t.Errorf("the step API after Close: %d", code)
	}
	if err := p.put(t, a, o, "y", "text"); ci.KindOf(err) != ci.Forbidden {
		t.Errorf("put after Close: %v", err)
	}
	if _, err := os.Stat(o.Folder); !os.IsNotExist(err) {
		t.Errorf("the folder after Close: %v", err)
	}
}

func controlHints(t *testing.T, p *fixture, c Control) {
	ctx := t.Context()
	mustConfigure(t, p, c)
	a := p.attempt(t, "a")
	o := mustOpen(t, c, a)
	var got Hints
	tasks := lifecycle.NewTasks(ctx)
	tasks.Go("waits", func(ctx context.Context) {
		var err error
		if got, err = c.Hints(ctx, Mark{}); err != nil {
			t.Error(err)
		}
	})
	for _, name := range []string{"other.txt", "complete"} {
		if err := p.put(t, a, o, name, "SUCCESS"); err != nil {
			t.Fatal(err)
		}
	}
	if puts, err := c.Puts(ctx, "a"); err != nil || !cmp.Equal(puts, map[string][]byte{"complete": []byte("SUCCESS")}) {
		t.Errorf("at once after a put: %q, %v", puts, err)
	}
	if err := tasks.Wait(); err != nil {
		t.Fatal(err)
	}
	want := []Hint{{"a", "complete", []byte("SUCCESS")}}
	if diff := cmp.Diff(want, got.New); diff != "" {
		t.Error(diff)
	}
	// A restarted agent gets all hints, as does one whose mark is from another gateway process.
	for _, since := range []Mark{{}, {Epoch: "another", Seq: 99}} {
		if late, err := c.Hints(ctx, since); err != nil || !cmp.Equal(late.New, want) {
			t.Errorf("since %v: %v, %v", since, late, err)
		}
	}
	if err := p.put(t, a, o, "complete", "SUCCESS"); err != nil {
		t.Fatal(err)
	}
	if again, err := c.Hints(ctx, got.Mark); err != nil || !cmp.Equal(again.New, want) {
		t.Errorf("put again: %v, %v", again, err)
	}
	if err := c.Close(ctx, "a"); err != nil {
		t.Error(err)
	}
	if puts, err := c.Puts(ctx, "a"); err != nil || len(puts) > 0 {
		t.Errorf("after Close: %q, %v", puts, err)
	}
}

// The latest body of a report is returned, unless it exceeds the size limit.
func controlBodies(t *testing.T, p *fixture, c Control) {
	mustConfigure(t, p, c)
	a := p.attempt(t, "a")
	o := mustOpen(t, c, a)
	var since Mark
	long := strings.Repeat("x", logpath.MaxReport)
	for _, text := range []string{"FAILURE", "", "\xff", long, long + "x", "SUCCESS"} {
		if err := p.put(t, a, o, "complete", text); err != nil {
			t.Fatal(err)
		}
		want := []byte(text)
		if len(text) > len(long) {
			want = nil
		}
		puts, err := c.Puts(t.Context(), "a")
		if body, ok := puts["complete"]; err != nil || !ok || !cmp.Equal(body, want) {
			t.Errorf("put %.10q of %d bytes: %.10q of %d, %v", text, len(text), body, len(body), err)
		}
		hints, err := c.Hints(t.Context(), since)
		if err != nil || !cmp.Equal(hints.New, []Hint{{"a", "complete", want}}) {
			t.Errorf("put %.10q of %d bytes: %d hints, %v", text, len(text), len(hints.New), err)
		}
		since = hints.Mark
	}
	p.store.refuse()
	if err := p.put(t, a, o, "complete", "FAILURE"); err == nil {
		t.Error("the store has taken what it refuses")
	}
	if puts, err := c.Puts(t.Context(), "a"); err != nil || string(puts["complete"]) != "SUCCESS" {
		t.Errorf("after a put that the store refused: %q, %v", puts, err)
	}
}

func controlImages(t *testing.T, p *fixture, c Control) {
	ctx := t.Context()
	p.Engine = p.engine(t)
	mustConfigure(t, p, c)
	a := p.attempt(t, "a")
	a.Docker = &Docker{}
	res, err := throughSocket(mustOpen(t, c, a).Docker, http.MethodPost, "/build?t=app:1")
	if err != nil {
		t.Fatal(err)
	}
	if err := res.Body.Close(); err != nil {
		t.Error(err)
	}
	b := p.attempt(t, "b")
	b.Docker = &Docker{}
	mustOpen(t, c, b)
	mustOpen(t, c, p.attempt(t, "without a Docker socket"))
	all, err := c.Images(ctx)
	if diff := cmp.Diff(map[ci.AttemptID]dockerproxy.Images{"a": {"app:1": ""}, "b": {}}, all); err != nil || diff != "" {
		t.Errorf("after a build (%v): %s", err, diff)
	}
}

func controlEngineLost(t *testing.T, p *fixture, c Control) {
	p.Engine = "unix://" + p.Dir + "/none.sock"
	mustConfigure(t, p, c)
	a, b := p.attempt(t, "a"), p.attempt(t, "b")
	a.Docker, b.Docker = &Docker{}, &Docker{}
	mustOpen(t, c, b)
	res, err := throughSocket(mustOpen(t, c, a).Docker, http.MethodGet, "/info")
	if err != nil {
		t.Fatal(err)
	}
	if err := res.Body.Close(); err != nil {
		t.Error(err)
	}
	for id, want := range map[ci.AttemptID]bool{"a": true, "b": false, "unknown": false} {
		if lost, err := c.EngineLost(t.Context(), id); err != nil || lost != want {
			t.Errorf("%s: %t, %v; want %t", id, lost, err, want)
		}
	}
}

func controlKeep(t *testing.T, p *fixture, c Control) {
	mustConfigure(t, p, c)
	a, b := mustOpen(t, c, p.attempt(t, "a")), mustOpen(t, c, p.attempt(t, "b"))
	if err := c.Keep(t.Context(), []ci.AttemptID{"b", "c"}); err != nil {
		t.Fatal(err)
	}
	if code := callStepAPI(t, a, "token-a"); code != 0 {
		t.Errorf("the attempt that nobody knows: %d", code)
	}
	if code := callStepAPI(t, b, "token-b"); code != 200 {
		t.Errorf("the one that is kept: %d", code)
	}
}

// An agent that is killed before it has journaled the credentials generates new ones.
func controlCredentials(t *testing.T, p *fixture, c Control) {
	mustConfigure(t, p, c)
	old := p.attempt(t, "a")
	mustOpen(t, c, old)
	renewed := p.attempt(t, "a")
	renewed.API.Token, renewed.S3 = "another", &S3{AccessKey: "OTHER", SecretKey: "other", Bucket: "b", Prefix: "c/a"}
	o := mustOpen(t, c, renewed)
	if now, before := callStepAPI(t, o, "another"), callStepAPI(t, o, "token-a"); now != 200 || before != 401 {
		t.Errorf("the new token: %d, the old one: %d", now, before)
	}
	if err := p.put(t, renewed, o, "x", "new"); err != nil {
		t.Errorf("with the new keys: %v", err)
	}
	if err := p.put(t, old, o, "x", "old"); ci.KindOf(err) != ci.Forbidden {
		t.Errorf("with the old keys: %v", err)
	}
}

func controlStop(t *testing.T, p *fixture, c Control) {
	ctx := t.Context()
	mustConfigure(t, p, c)
	mustOpen(t, c, p.attempt(t, "a"))
	if err := c.Stop(ctx); ci.KindOf(err) != ci.Conflict {
		t.Errorf("with an attempt: %v", err)
	}
	if err := c.Close(ctx, "a"); err != nil {
		t.Fatal(err)
	}
	if err := c.Stop(ctx); err != nil {
		t.Errorf("without: %v", err)
	}
	if _, err := c.Open(ctx, p.attempt(t, "b")); err == nil {
		t.Error("a gateway that is stopping opens doors")
	}
}
