package notify

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// bed is a state with a loopback receiver. The test plays the engine and sets the clock.
type bed struct {
	*testing.T
	*statetest.Proposer
	store   *state.Store
	cfg     Config
	url     string
	secrets map[string]string

	mu       sync.Mutex
	now      ci.ClusterTime
	runs     int
	archived *ci.Run
	statuses []int // of the next responses; then 200
	got      []received
}

type received struct {
	header http.Header
	body   string
	path   string
}

func newBed(t *testing.T) *bed {
	t.Helper()
	b := &bed{T: t, store: state.New()}
	b.Proposer = &statetest.Proposer{Store: b.store, Stamp: statetest.Clock(b.clock)}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.got = append(b.got, received{r.Header, string(body), r.URL.Path}); len(b.statuses) > 0 {
			w.Header().Set("Location", "/elsewhere")
			if b.statuses[0] == http.StatusTooManyRequests {
				w.Header().Set("Retry-After", "90")
			}
			w.WriteHeader(b.statuses[0])
			b.statuses = b.statuses[1:]
		}
	}))
	t.Cleanup(server.Close)
	b.url = server.URL
	b.secrets = map[string]string{"webhook-signing-key": "key\n", "standard": "whsec_a2V5", "slack/ci": b.url + "/T0/hush", "junk": "hush"}
	b.cfg = Config{
		Store: b.store, Proposer: b, Now: b.clock, RunURL: func(id ci.RunID) string { return "https://ci.test/runs/" + string(id) },
		AllowNetworks: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")},
		Archived:      func(context.Context, ci.TenantID, ci.RunID) (*ci.Run, error) { return b.archived, nil },
		Secret: func(_ context.Context, _ ci.TenantID, name string, _ ci.Trust) ([]byte, error) {
			if value, ok := b.secrets[name]; ok {
				return []byte(value), nil
			}
			return nil, ci.Errorf(ci.NotFound, "no secret %s", name)
		},
	}
	b.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	return b
}

func (b *bed) clock() ci.ClusterTime {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.now
}

func (b *bed) must(op state.Op) {
	b.Helper()
	if _, err := b.Propose(b.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		b.Fatal(err)
	}
}

// run runs a workflow with the given notify list, in which URL stands for the receiver.
func (b *bed) run(notify string, result ci.RunState, edits ...func(*state.CreateRun)) ci.RunID {
	b.Helper()
	w, problems := spec.Parse([]byte("name: ci\nsteps: [{id: unit, run: x, executor: process}]\nnotify: "+strings.ReplaceAll(notify, "URL", b.url)), spec.Options{})
	if w == nil {
		b.Fatal(problems)
	}
	hash, parts, err := state.PackWorkflow(w)
	if err != nil {
		b.Fatal(err)
	}
	b.must(&parts[0])
	b.runs++
	create := &state.CreateRun{Run: ci.Run{ID: ci.RunID(fmt.Sprintf("run%03d", b.runs)), Tenant: "shop", WorkflowHash: hash, Source: ci.Source{Branch: "main"}}}
	for _, edit := range edits {
		edit(create)
	}
	b.must(create)
	end := &state.EndStep{Run: create.Run.ID, Step: "unit", Generation: 1, State: ci.StepFailed}
	if result == ci.RunPassed {
		end.State = ci.StepSoftFailed // passing would need an attempt
	}
	b.must(end)
	b.must(&state.SetRun{Run: create.Run.ID, State: result})
	return create.Run.ID
}

// pass lets time go by, and makes the attempts that are due.
func (b *bed) pass(d time.Duration) {
	b.now = b.now.Add(d)
	s := New(b.cfg)
	defer s.client.CloseIdleConnections()
	for {
		start, _ := plan(b.store.View().PendingNotifications(), nil, b.now)
		if len(start) == 0 {
			return
		}
		b.must(s.attempt(b.Context(), start[0]))
	}
}

func (b *bed) requests() []received {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.got)
}

func (b *bed) want(run ci.RunID, want string) {
	b.Helper()
	var got []string
	for _, n := range b.store.View().Notifications(run) {
		got = append(got, fmt.Sprintf("%s %s %d", n.Event, n.State, n.Attempts))
	}
	if text := strings.Join(got, ", "); text != want {
		b.Errorf("run %s has %q, want %q", run, text, want)
	}
}

func TestWebhooksAreSignedAndOrdered(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	run := b.run(`[{webhook: "URL", events: [run.finished, step.failed]}, {webhook: "URL", secret: standard}]`, ci.RunFailed)
	b.pass(0)
	b.want(run, "step.failed delivered 1, run.finished delivered 1, run.finished delivered 1")
	var seen []string
	for _, r := range b.requests() {
		mac := hmac.New(sha256.New, []byte("key"))
		fmt.Fprintf(mac, "%s.%s.%s", r.header.Get("Webhook-Id"), r.header.Get("Webhook-Timestamp"), r.body)
		if got, want := r.header.Get("Webhook-Signature"), "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)); got != want {
			t.Errorf("signature %q, want %q", got, want)
		}
		var p payload
		if err := json.Unmarshal([]byte(r.body), &p); err != nil || p.ID != r.header.Get("Webhook-Id") {
			t.Errorf("%s: %v", r.body, err)
		}
		seen = append(seen, fmt.Sprint(p.Type, " ", p.Run.State, " ", p.Step))
	}
	if got := strings.Join(seen, ", "); got != "step.failed queued &{unit failed}, run.finished failed <nil>, run.finished failed <nil>" {
		t.Error(got)
	}
}

func TestConditionsAndFixed(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	const notify = `{slack: "#ci", if: 'run.state == "failed" || run.fixed'}`
	other := func(c *state.CreateRun) { c.Run.Source.Branch = "other" }
	green, red := b.run(notify, ci.RunPassed), b.run(notify, ci.RunFailed)
	b.archived = b.store.View().Run(red)
	b.must(&state.ArchiveRuns{Runs: []state.ArchivedRun{{ID: red, Index: b.archived.Index}}})
	elsewhere, fixed, still := b.run(notify, ci.RunPassed, other), b.run(notify, ci.RunPassed), b.run(notify, ci.RunPassed)
	b.pass(0)
	for _, run := range []ci.RunID{green, elsewhere, still} {
		b.want(run, "run.finished skipped 0")
	}
	b.want(red, "run.finished delivered 1")
	b.want(fixed, "run.finished delivered 1")
	if got := b.requests(); len(got) != 2 || !strings.Contains(got[0].body, "shop/ci failed on main") || !strings.Contains(got[1].body, "is fixed") {
		t.Errorf("Slack got %v", got)
	}
}

func TestFixedFollowsTheFile(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	const notify = `{slack: "#ci", if: run.fixed}`
	file := func(name string) func(*state.CreateRun) {
		return func(c *state.CreateRun) { c.Run.Trigger = &ci.Trigger{Repo: "link", Event: ci.OnPush, File: name} }
	}
	b.run(notify, ci.RunFailed, file("api/ci.yaml"))
	b.must(&state.RaiseLevel{Level: 4})
	acrossUpgrade := b.run(notify, ci.RunPassed, file("api/ci.yaml"))
	b.run(notify, ci.RunFailed, file("api/ci.yaml"))
	other, fixed := b.run(notify, ci.RunPassed, file("web/ci.yaml")), b.run(notify, ci.RunPassed, file("api/ci.yaml"))
	b.pass(0)
	b.want(acrossUpgrade, "run.finished delivered 1")
	b.want(other, "run.finished skipped 0")
	b.want(fixed, "run.finished delivered 1")
}

func TestForksSendNothing(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	b.want(b.run(`{webhook: "URL"}`, ci.RunFailed, func(c *state.CreateRun) { c.Run.Trust = ci.TrustUntrusted }), "")
}

func TestSlackTextHasNoMarkup(t *testing.T) {
	t.Parallel()
	r := &ci.Run{Workflow: &ci.Workflow{Name: "<!channel>"}, Source: ci.Source{Branch: "<https://x.test|a&b>"}}
	message := slackPayload(r, &ci.Notification{RunState: ci.RunFailed, Message: "<@U1>"}, "https://ci.test", nil).(map[string]any)
	section := message["blocks"].([]map[string]any)[0]["text"].(map[string]any)
	if strings.ContainsAny(message["text"].(string), "<>") || section["type"] != "plain_text" {
		t.Errorf("%v", message)
	}
}

func TestRetries(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	b.statuses = []int{500, 503, 429}
	run := b.run(`{webhook: "URL", events: [step.finished, run.finished]}`, ci.RunFailed)
	for _, step := range []struct {
		after    time.Duration
		attempts int
	}{{0, 1}, {time.Second, 1}, {time.Second, 2}, {3 * time.Second, 2}, {time.Second, 3}, {89 * time.Second, 3}} {
		b.pass(step.after)
		b.want(run, fmt.Sprintf("step.finished pending %d, run.finished pending 0", step.attempts))
	}
	b.pass(time.Second)
	b.want(run, "step.finished delivered 4, run.finished delivered 1")
	if got := b.requests(); got[0].body != got[3].body || got[0].header.Get("Webhook-Id") == got[4].header.Get("Webhook-Id") {
		t.Errorf("the receiver got %v", got)
	}

	b.statuses = []int{500, 500}
	run = b.run(`{webhook: "URL"}`, ci.RunFailed)
	b.pass(0)
	b.pass(retryFor)
	b.want(run, "run.finished failed 2")
	b.must(&state.RetryNotification{ID: b.store.View().Notifications(run)[0].ID})
	b.pass(0)
	b.want(run, "run.finished delivered 3")

	b.pass(8 * 24 * time.Hour)
	b.run(`{webhook: "URL"}`, ci.RunFailed)
	b.want(run, "")
}

func TestPermanentFailures(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		notify, want string
		statuses     []int
		refuse       bool
	}{
		"rejected":         {notify: `{slack: ci}`, statuses: []int{404}, want: "HTTP 404"},
		"redirect":         {notify: `{webhook: "URL"}`, statuses: []int{307}, want: "redirects are not followed"},
		"missing secret":   {notify: `{webhook: "URL", secret: other}`, want: "no secret other"},
		"not a URL":        {notify: `{slack: ci, secret: junk}`, want: "must be the URL"},
		"loopback":         {notify: `{slack: ci}`, refuse: true, want: "notify.allow_networks"},
		"name of loopback": {notify: `{webhook: "BYNAME"}`, refuse: true, want: "notify.allow_networks"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBed(t)
			if b.statuses = c.statuses; c.refuse {
				b.cfg.AllowNetworks = nil
			}
			run := b.run(strings.Replace(c.notify, "BYNAME", strings.Replace(b.url, "127.0.0.1", "localhost", 1), 1), ci.RunFailed)
			b.pass(0)
			b.want(run, "run.finished failed 1")
			got := b.store.View().Notifications(run)[0].Error
			if !strings.Contains(got, c.want) || strings.Contains(got, "hush") || len(b.requests()) != len(c.statuses) {
				t.Errorf("error %q after %d requests, want %q", got, len(b.requests()), c.want)
			}
		})
	}
}

func TestNewLeaderRepeatsAnUnrecordedDelivery(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	run := b.run(`{webhook: "URL"}`, ci.RunFailed)
	term, deposed := context.WithCancel(t.Context())
	defer deposed()
	b.Fault = func(context.Context, []state.Command) (before, after error) {
		deposed()
		return statetest.Lost(true, false)
	}
	if err := New(b.cfg).Run(term, reconciletest.Monitor()); err != nil {
		t.Fatal(err)
	}
	b.want(run, "run.finished pending 0")

	b.Fault = nil
	watch, tasks := b.store.Watch(), lifecycle.NewTasks(t.Context())
	defer watch.Close()
	tasks.Go("leader", func(ctx context.Context) { _ = New(b.cfg).Run(ctx, reconciletest.Monitor()) })
	for len(b.store.View().PendingNotifications()) > 0 {
		<-watch.C()
	}
	if err := tasks.Stop(); err != nil {
		t.Fatal(err)
	}
	b.want(run, "run.finished delivered 1")
	if got := b.requests(); len(got) != 2 || got[0].body != got[1].body {
		t.Errorf("the receiver got %v", got)
	}
}

func TestFailedRecordingDoesNotRepeatAnAttempt(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	run := b.run(`{webhook: "URL", secret: other, events: [step.failed, run.finished]}`, ci.RunFailed)
	var attempts atomic.Int64
	secret := b.cfg.Secret
	b.cfg.Secret = func(ctx context.Context, tenant ci.TenantID, name string, trust ci.Trust) ([]byte, error) {
		attempts.Add(1)
		return secret(ctx, tenant, name, trust) // it is missing, so the attempt needs no network
	}
	synctest.Test(t, func(t *testing.T) {
		b.Fault = statetest.Refuse(ci.BackPressuref("the log is full:"))
		tasks := lifecycle.NewTasks(t.Context())
		tasks.Go("leader", func(ctx context.Context) { _ = New(b.cfg).Run(ctx, reconciletest.Monitor()) })
		time.Sleep(2 * time.Second)
		synctest.Wait()
		b.want(run, "step.failed pending 0, run.finished pending 0")
		b.SetFault(nil)
		time.Sleep(time.Minute)
		if err := tasks.Stop(); err != nil || attempts.Load() != 2 {
			t.Errorf("%d attempts for two notifications; error %v", attempts.Load(), err)
		}
	})
	b.want(run, "step.failed failed 1, run.finished failed 1")
}

func TestPlanLimitsEachTenant(t *testing.T) {
	t.Parallel()
	var pending []*ci.Notification
	for i := range 100 {
		pending = append(pending, &ci.Notification{Tenant: "busy", Run: ci.RunID(fmt.Sprint(i))})
	}
	quiet := &ci.Notification{Tenant: "quiet", Run: "last"}
	start, _ := plan(append(pending, quiet), map[lane]bool{laneOf(pending[0]): true}, 0)
	if want := append(slices.Clone(pending[1:maxActivePerTenant]), quiet); !slices.Equal(start, want) {
		t.Errorf("started %d, want %d", len(start), len(want))
	}
}
