package merge_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/delivery/merge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/report"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/coordinator/forges/webhook"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/spec"
)

const (
	repo      = "acme/api"
	secret    = "0123456789abcdef"
	ciFile    = ".slipway/ci.yaml"
	steps     = "\nsteps: [{ id: test, run: make, image: 'go:1', timeout: 1m }]"
	onPull    = "on: pull_request" + steps
	pullCheck = "slipway/shop/ci (pull_request)"
)

type files = map[string]string

// bed is the state and the leader's loops over an in-memory forge, on a fake clock.
// The test plays the users and the engine.
type bed struct {
	*testing.T
	*statetest.Proposer
	forge *forgetest.Memory
	store *state.Store
	links *links.Service
	hooks http.Handler
	tasks *lifecycle.Tasks
	link  *ci.Repo
	// forbidden is a merge method that a ruleset of the forge refuses.
	forbidden atomic.Value
	// drafts makes every pull request a draft, and onlyFirstPull denies access to all but number 1.
	drafts, onlyFirstPull atomic.Bool
	// cutDiffs makes each comparison of two commits incomplete.
	cutDiffs atomic.Bool
	// pushed has the times at which the forge has recorded pushes, by commit.
	pushed sync.Map
	// deleted has the branches whose deletion was requested, and deletionFault the error of the next request.
	deleted       sync.Map
	deletionFault atomic.Pointer[error]
}

// ruledForge is the bed's forge with its ruleset.
type ruledForge struct {
	*forgetest.Memory
	forge.Rulesets
	bed *bed
}

func (f ruledForge) MergeObstacle(_ context.Context, _ string, _ forge.PullRequest, method string) (string, error) {
	if f.bed.forbidden.Load() == method {
		return "the ruleset forbids " + method, nil
	}
	return "", nil
}

func (f ruledForge) PullRequest(ctx context.Context, repo string, number int) (forge.PullRequest, error) {
	if number != 1 && f.bed.onlyFirstPull.Load() {
		return forge.PullRequest{}, forge.ErrDenied
	}
	pr, err := f.Memory.PullRequest(ctx, repo, number)
	pr.Draft = pr.Draft || f.bed.drafts.Load()
	return pr, err
}

func (f ruledForge) Changes(ctx context.Context, repo, base, head string) (forge.Changes, error) {
	if f.bed.cutDiffs.Load() {
		return forge.Changes{Incomplete: true}, nil
	}
	return f.Memory.Changes(ctx, repo, base, head)
}

// run runs a test in a bed whose repository has these files on main. ann, bob and cy may write to it.
func run(t *testing.T, main files, test func(*bed)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &bed{T: t, forge: forgetest.NewMemory(repo), store: state.New()}
		b.Proposer = &statetest.Proposer{Store: b.store}
		b.forge.Push(repo, "main", main)
		for _, login := range []string{"ann", "bob", "cy"} {
			b.forge.Grant(repo, login, forge.PermissionWrite)
		}
		b.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
		b.must(&state.RaiseLevel{Level: state.Level})
		b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
		b.elect()
		defer b.stop()
		req := links.ForgeRequest{Kind: "gitea", URL: "https://forge.test", Credential: "token", WebhookSecret: secret}
		_, err := b.links.AddForge(t.Context(), req)
		b.check(err)
		test(b)
	})
}

func (b *bed) stop() {
	if b.tasks != nil {
		b.check(b.tasks.Stop())
	}
	b.tasks = nil
}

// elect replaces the leader by one that knows only the replicated state.
func (b *bed) elect() {
	b.stop()
	log := slog.New(slog.DiscardHandler)
	archived := func(_ context.Context, _ ci.TenantID, id ci.RunID) (*ci.Run, error) {
		return nil, ci.Errorf(ci.NotFound, "no run %s", id)
	}
	b.links = links.New(links.Config{
		Store: b.store, Proposer: b, Vault: b, PublicURL: "https://ci.test", Log: log,
		Driver: func(forge.Config) (forge.Forge, error) { return ruledForge{Memory: b.forge, bed: b}, nil },
	})
	triggers := trigger.New(trigger.Config{
		Store: b.store, Proposer: b, Links: b.links, Archived: archived, Submitter: submit.New(submit.Config{Store: b.store, Proposer: b}),
	})
	reports := report.New(report.Config{Store: b.store, Proposer: b, Links: b.links, Archived: archived})
	merges := merge.New(merge.Config{
		Store: b.store, Proposer: b, Links: b.links, StartTests: triggers.StartMergeTests, Archived: archived, Explain: reports.Explain, Log: log,
	})
	triggers.Handle(merges.Command)
	b.hooks = webhook.New(webhook.Config{Store: b.store, Proposer: b, Links: b.links, Current: func(context.Context) error { return nil }})
	b.tasks = lifecycle.NewTasks(context.Background())
	for _, loop := range []func(context.Context, *reconcile.Monitor) error{triggers.Run, merges.Run, reports.Run} {
		b.tasks.Go("leader", func(ctx context.Context) {
			if err := loop(ctx, reconciletest.Monitor()); err != nil {
				b.Error(err)
			}
		})
	}
}

func (*bed) Seal(_ context.Context, _ ci.TenantID, _ string, plaintext []byte) (ci.Sealed, error) {
	return ci.Sealed{Data: plaintext}, nil
}

func (*bed) Open(_ context.Context, _ ci.TenantID, _ string, s ci.Sealed) ([]byte, error) {
	return s.Data, nil
}

func (*bed) GitCredential(context.Context, ci.TenantID, string) (*ci.GitCredential, error) {
	return nil, nil
}

func (b *bed) check(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *bed) must(op state.Op) {
	b.Helper()
	_, err := b.Propose(b.Context(), state.Command{Actor: ci.System, Op: op})
	b.check(err)
}

// pass lets time go by and the loops finish their work.
func (*bed) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// start links the repository and applies a policy with these review rules.
func (b *bed) start(rules string) {
	b.Helper()
	var err error
	b.link, err = b.links.Link(b.Context(), links.LinkRequest{Tenant: "shop", ClusterAdmin: true, URL: "https://forge.test/" + repo})
	b.check(err)
	b.policy(rules)
}

func (b *bed) policy(rules string) {
	b.Helper()
	text := "policy: review\nreview: {" + rules + "}"
	p, problems := spec.ParsePolicy([]byte(text), "review.yaml", nil)
	if p == nil {
		b.Fatal(problems)
	}
	b.must(&state.ApplyPolicy{Policy: *p, Text: text})
	b.pass(time.Second)
}

// deliver sends an event and waits for its effects.
func (b *bed) deliver(e forge.Event) {
	b.Helper()
	header, body := forgetest.Sign(e, secret)
	req, res := httptest.NewRequest(http.MethodPost, "/hooks/gitea", bytes.NewReader(body)), httptest.NewRecorder()
	req.Header = header
	if b.hooks.ServeHTTP(res, req); res.Code != http.StatusAccepted {
		b.Fatalf("the delivery got status %d", res.Code)
	}
	b.pass(3 * time.Second)
}

// open opens a pull request of ann that adds a file, and returns its head.
func (b *bed) open(branch string) string {
	b.Helper()
	head := b.forge.Push(repo, branch, files{branch: "new"}).After
	b.deliver(b.forge.OpenPullRequest(repo, "ann", branch))
	return head
}

func (b *bed) say(number int, text string) {
	b.Helper()
	b.deliver(b.forge.AddComment(repo, number, "ann", text))
}

// runs returns the runs, oldest first, of which there must be n.
func (b *bed) runs(n int) (all []*ci.Run) {
	b.Helper()
	b.store.View().RunsDesc("", func(r *ci.Run) bool { all = append(all, r); return true })
	if len(all) != n {
		b.Fatalf("%d runs, want %d", len(all), n)
	}
	slices.Reverse(all)
	return all
}

// finish ends a run as the engine would.
func (b *bed) finish(r *ci.Run, result ci.RunState) {
	b.Helper()
	for _, s := range b.store.View().Run(r.ID).Steps {
		end := &state.EndStep{Run: r.ID, Step: s.ID, Generation: s.Generation, State: ci.StepFailed}
		if result == ci.RunPassed {
			end.State = ci.StepSoftFailed // passing would need an attempt
		}
		b.must(end)
	}
	b.must(&state.SetRun{Run: r.ID, State: result})
	b.pass(3 * time.Second)
}

// want checks the state of a pull request, and that its message or its conditions contain a text.
func (b *bed) want(number int, want policy.PullState, text string) *policy.Pull {
	b.Helper()
	p := b.store.View().Pull(b.link, number)
	if p == nil {
		b.Fatalf("pull request %d has no verdict", number)
	}
	says := p.Message
	for _, c := range p.Verdict.Conditions {
		says += "\n" + c.Why
	}
	if p.State != want || !strings.Contains(says, text) {
		b.Fatalf("pull request %d is %s, want %s with %q: %s", number, p.State, want, text, says)
	}
	return p
}

func (b *bed) wantStatus(commit, name string, want forge.State) forge.Status {
	b.Helper()
	s := b.forge.Status(repo, commit, name)
	if s.State != want {
		b.Errorf("%s is %q (%s), want %q", name, s.State, s.Description, want)
	}
	return s
}
