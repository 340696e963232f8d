package trigger_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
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
)

const (
	repo    = "acme/api"
	repoURL = "https://forge.test/" + repo
	secret  = "0123456789abcdef"
	ciFile  = ".slipway/ci.yaml"
	steps   = "\nsteps: [{ id: test, run: make, image: 'go:1', timeout: 1m }]"

	pushCheck = "slipway/shop/ci (push)"
	pullCheck = "slipway/shop/ci (pull_request)"
)

type files = map[string]string

// bed is the state, the webhook endpoint and the leader's loops over an in-memory forge,
// on a fake clock. The test plays the users and the engine.
type bed struct {
	*testing.T
	*statetest.Proposer
	forge *forgetest.Memory
	store *state.Store
	links *links.Service
	tasks *lifecycle.Tasks

	triggers *trigger.Service
	hooks    http.Handler

	mu       sync.Mutex
	archived map[ci.RunID]*ci.Run
}

// run runs a test in a bed whose repository has these files on main. Nothing is linked yet.
func run(t *testing.T, main files, test func(*bed)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &bed{T: t, forge: forgetest.NewMemory(repo), store: state.New(), archived: map[ci.RunID]*ci.Run{}}
		b.Proposer = &statetest.Proposer{Store: b.store}
		b.setLoss(nil)
		b.forge.Push(repo, "main", main)
		b.forge.Grant(repo, "maintainer", forge.PermissionWrite)
		b.forge.Grant(repo, "visitor", forge.PermissionRead)
		b.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
		b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
		b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "bank"}})
		b.elect("https://ci.test")
		defer func() { b.check(b.tasks.Stop()) }()
		_, err := b.links.AddForge(t.Context(), links.ForgeRequest{Kind: "gitea", URL: "https://forge.test", Credential: "token", WebhookSecret: secret})
		b.check(err)
		test(b)
	})
}

// elect replaces the leader by one that knows only the replicated state.
func (b *bed) elect(publicURL string) {
	if b.tasks != nil {
		b.check(b.tasks.Stop())
	}
	b.links = links.New(links.Config{
		Store: b.store, Proposer: b, Vault: b, PublicURL: publicURL, Log: slog.New(slog.DiscardHandler),
		Driver: func(cfg forge.Config) (forge.Forge, error) {
			if cfg.Kind == forge.Git {
				return b.forge.Plain(), nil
			}
			return b.forge, nil
		},
	})
	b.triggers = trigger.New(trigger.Config{
		Store: b.store, Proposer: b, Links: b.links, Archived: b.fromArchive, Submitter: submit.New(submit.Config{Store: b.store, Proposer: b}),
		Remote: unreachable,
	})
	b.hooks = webhook.New(webhook.Config{
		Store: b.store, Proposer: b, Links: b.links, Current: func(context.Context) error { return nil }, Refused: func(context.Context, string, string) {},
	})
	b.tasks = lifecycle.NewTasks(context.Background())
	for _, loop := range []func(context.Context, *reconcile.Monitor) error{
		b.triggers.Run, report.New(report.Config{Store: b.store, Proposer: b, Links: b.links, Archived: b.fromArchive}).Run,
	} {
		b.tasks.Go("leader", func(ctx context.Context) {
			if err := loop(ctx, reconciletest.Monitor()); err != nil {
				b.Error(err)
			}
		})
	}
}

// setLoss lets lose decide whether a leader's proposal is lost before it commits, or its answer after.
func (b *bed) setLoss(lose func(state.Op) (before, after bool)) {
	b.SetFault(func(ctx context.Context, cmds []state.Command) (error, error) {
		var before, after bool
		if lose != nil && ctx != b.Context() {
			before, after = lose(cmds[len(cmds)-1].Op)
		}
		return statetest.Lost(before || ctx.Err() != nil, after)
	})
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

func (b *bed) fromArchive(_ context.Context, _ ci.TenantID, id ci.RunID) (*ci.Run, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r := b.archived[id]; r != nil {
		return r, nil
	}
	return nil, ci.Errorf(ci.NotFound, "no run %s", id)
}

func (b *bed) archive(id ci.RunID) {
	r := b.store.View().Run(id)
	b.mu.Lock()
	b.archived[id] = r
	b.mu.Unlock()
	b.must(&state.ArchiveRuns{Runs: []state.ArchivedRun{{ID: id, Index: r.Index}}})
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

func (b *bed) link(edits ...func(*links.LinkRequest)) *ci.Repo {
	b.Helper()
	req := links.LinkRequest{Actor: ci.Actor{Kind: ci.ActorUser, Name: "admin"}, Tenant: "shop", ClusterAdmin: true, URL: repoURL}
	for _, edit := range edits {
		edit(&req)
	}
	r, err := b.links.Link(b.Context(), req)
	b.check(err)
	b.pass(time.Second)
	return r
}

func (b *bed) post(header http.Header, body []byte) int {
	req, res := httptest.NewRequest(http.MethodPost, "/hooks/gitea", bytes.NewReader(body)), httptest.NewRecorder()
	req.Header = header
	b.hooks.ServeHTTP(res, req)
	return res.Code
}

// deliver sends an event, waits for its effects and returns its commit.
func (b *bed) deliver(e forge.Event) string {
	b.Helper()
	if code := b.post(forgetest.Sign(e, secret)); code != http.StatusAccepted {
		b.Fatalf("the delivery got status %d", code)
	}
	b.pass(3 * time.Second)
	if e.PullRequest != nil {
		return e.PullRequest.HeadCommit
	}
	return e.After
}

func (b *bed) push(branch string, changes files) string {
	b.Helper()
	return b.deliver(b.forge.Push(repo, branch, changes))
}

// say comments on the first pull request.
func (b *bed) say(user, text string) {
	b.Helper()
	b.deliver(b.forge.AddComment(repo, 1, user, text))
}

// runs returns the runs in the state, oldest first.
func (b *bed) runs() (all []*ci.Run) {
	b.store.View().RunsDesc("", func(r *ci.Run) bool { all = append(all, r); return true })
	slices.Reverse(all)
	return all
}

// last returns the newest run, of which there must be n.
func (b *bed) last(n int) *ci.Run {
	b.Helper()
	all := b.runs()
	if len(all) != n {
		b.Fatalf("%d runs, want %d; deliveries:\n%s", len(all), n, b.outcomes())
	}
	if n == 0 {
		return nil
	}
	return all[n-1]
}

// end finishes a run as the engine would.
func (b *bed) end(id ci.RunID, result ci.RunState) {
	b.Helper()
	for _, s := range b.store.View().Run(id).Steps {
		end := &state.EndStep{Run: id, Step: s.ID, Generation: s.Generation, State: ci.StepFailed}
		if result == ci.RunPassed {
			end.State = ci.StepSoftFailed // passing would need an attempt
		}
		if !s.State.Terminal() {
			b.must(end)
		}
	}
	b.must(&state.SetRun{Run: id, State: result})
}

func (b *bed) finish(id ci.RunID, result ci.RunState) {
	b.Helper()
	b.end(id, result)
	b.pass(3 * time.Second)
}

func (b *bed) outcomes() (text string) {
	v := b.store.View()
	for _, r := range v.Repos() {
		for _, d := range v.Deliveries(r.ID) {
			text += d.Event + ": " + strings.Join(d.Outcome, "; ") + "\n"
		}
		text += r.ReadError + r.ReportError
	}
	return text
}

func (b *bed) contains(what, text string, wants ...string) {
	b.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			b.Errorf("%s lacks %q:\n%s", what, want, text)
		}
	}
}

func (b *bed) wantOutcome(wants ...string) {
	b.Helper()
	b.contains("the deliveries", b.outcomes(), wants...)
}

func (b *bed) wantStatus(commit, name string, want forge.State, text string) forge.Status {
	b.Helper()
	s := b.forge.Status(repo, commit, name)
	if s.State != want || !strings.Contains(s.Description, text) {
		b.Errorf("%s is %q (%s), want %q (%s); deliveries:\n%s", name, s.State, s.Description, want, text, b.outcomes())
	}
	return s
}

// wantComment checks Slipway's one comment on the first pull request.
func (b *bed) wantComment(wants ...string) {
	b.Helper()
	own := slices.DeleteFunc(b.forge.Comments(repo, 1), func(c forge.Comment) bool { return c.Author.Login != forgetest.BotLogin })
	if len(own) != 1 {
		b.Fatalf("Slipway has %d comments", len(own))
	}
	b.contains("the comment", own[0].Body, wants...)
}

func (b *bed) audit() (text string) {
	b.store.View().AuditDesc(state.AuditKey{}, func(_ state.AuditKey, e *ci.AuditEntry) bool {
		text += e.Actor.Name + " " + e.Action + "\n"
		return true
	})
	return text
}
