package pipeline

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/coordinator/runs/engine"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

const (
	repoName = "acme/api"
	link     = ci.RepoID("link")

	serviceFile = ".slipway/service.yaml"
	plainFile   = "service: api\nrelease: { workflow: build, image: '${{ steps.image.outputs.ref }}' }\ndeploy: { port: 80, secrets: [db] }\nverify: smoke\npipeline: [beta, prod]\n"
	guardedFile = plainFile + "environments: { prod: { approvals: { count: 1 } } }\n"
	buildSteps  = "defaults: { image: 'go:1' }\nsteps:\n- { id: test, run: make }\n- { id: image, run: make, outputs: [ref], artifacts: [{ paths: [a.deb] }] }\n"
)

var (
	beta = service.Key{Environment: "beta", Service: "api"}
	prod = service.Key{Environment: "prod", Service: "api"}
)

type files = map[string]string

// failer is what testing.T and rapid.T have in common.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
	Context() context.Context
}

// bed is the replicated state with the real engine and submitter, over an in-memory forge
// and a fake clock. It has no goroutines: the test plays the agents and runs the leader's jobs.
type bed struct {
	failer
	*Service
	*statetest.Proposer
	dir   string // of the link
	forge *forgetest.Memory
	store *state.Store
	now   time.Time
	log   [][]byte

	// badTests and badImages hold the commits whose verification or rollout fails.
	badTests, badImages map[string]bool
	// noHost makes every rollout stall.
	noHost bool
	// lose decides whether a proposal is lost before it commits, or its answer afterwards.
	lose func() (before, after bool)
	// applied observes each log entry.
	applied func(before *state.View, e state.Entry, errs []error)
}

func newBed(t failer, serviceText string) *bed { return newBedIn(t, "", serviceText) }

// newBedIn has the environments beta and prod, the members ann, bob and eve, and a linked repository.
// Its commits are by Developer, who is ann.
func newBedIn(t failer, dir, serviceText string) *bed {
	b := &bed{
		failer: t, dir: dir, forge: forgetest.NewMemory(repoName), store: state.New(), now: time.Date(2030, 1, 7, 12, 0, 0, 0, time.UTC),
		badTests: map[string]bool{}, badImages: map[string]bool{},
	}
	b.Proposer = &statetest.Proposer{Store: b.store, Stamp: b.stamp, Fault: b.fault, Applied: b.record}
	b.elect()
	b.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	b.must(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "host", BootID: "b", Slots: 99, Executors: []string{ci.ExecutorDocker}}})
	b.must(&state.PutEnvironment{Create: true, Environment: service.Environment{Name: "beta", Tier: service.TierStaging}})
	b.must(&state.PutEnvironment{Create: true, Environment: service.Environment{Name: "prod", Tier: service.TierProduction}})
	b.must(&state.PutDataKeys{Keys: []ci.DataKey{{ID: "dk", Tenant: "shop", WrappedBy: "wk", Wrapped: []byte("w")}}})
	b.rotateSecret()
	b.must(&state.LinkRepo{Repo: ci.Repo{ID: link, Tenant: "shop", Name: repoName, URL: "https://forge.test/" + repoName, DefaultBranch: "main", Dir: dir}})
	for _, name := range []string{"ann", "bob", "eve"} {
		u := ci.User{Name: name, Provider: ci.LocalProvider, Issuer: ci.LocalProvider, Subject: name}
		if name == "ann" {
			u.DisplayName = "Developer"
		}
		b.must(&state.SignIn{User: u, Session: &ci.Session{ID: ci.TokenID(id.New()), Hash: name}, TTL: time.Hour})
		b.must(&state.SetRoleBinding{Binding: ci.RoleBinding{Tenant: "shop", User: name, Role: ci.RoleMember}})
	}
	b.commit("main", files{
		serviceFile: serviceText, ".slipway/build.yaml": "name: build\n" + buildSteps,
		".slipway/checks.yaml": "name: smoke\ndefaults: { image: 'go:1' }\nparams: { depth: { type: string, default: quick } }\n" +
			"environments: { beta: { params: { depth: full } }, prod: {} }\nsteps: [{ id: probe, run: make }, { id: load, run: make }]",
	})
	return b
}

// elect replaces the leader by one that knows only a snapshot of the state.
func (b *bed) elect() {
	var snapshot bytes.Buffer
	if len(b.log) > 0 {
		b.check(b.store.Snapshot().Persist(&snapshot))
		b.store = state.New()
		b.Store = b.store
		b.check(b.store.Restore(&snapshot))
	}
	quiet := slog.New(slog.DiscardHandler)
	l := links.New(links.Config{Store: b.store, Proposer: b, Vault: noVault{}, Log: quiet, Driver: func(forge.Config) (forge.Forge, error) { return b.forge, nil }})
	triggers := trigger.New(trigger.Config{Store: b.store, Links: l})
	b.Service = New(Config{
		Store: b.store, Proposer: b, Submit: submit.New(submit.Config{Store: b.store, Proposer: b}).Submit, Client: l.Client,
		Repos: triggers, ReleaseSources: triggers.ReleaseSourcesAt, Root: "s3://bucket/c", Now: func() time.Time { return b.now }, Log: quiet,
	})
}

type noVault struct{ links.Vault }

func (noVault) Open(_ context.Context, _ ci.TenantID, _ string, s ci.Sealed) ([]byte, error) {
	return s.Data, nil
}

func (noVault) GitCredential(context.Context, ci.TenantID, string) (*ci.GitCredential, error) {
	return nil, nil
}

func (b *bed) clusterTime() ci.ClusterTime {
	return ci.ClusterTime(b.now.Sub(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)))
}

func (b *bed) stamp(uint64) state.Stamp {
	b.now = b.now.Add(time.Millisecond)
	return state.Stamp{Wall: b.now, Cluster: b.clusterTime()}
}

func (b *bed) fault(context.Context, []state.Command) (before, after error) {
	if b.lose == nil {
		return nil, nil
	}
	return statetest.Lost(b.lose())
}

func (b *bed) record(a statetest.Applied) {
	b.log = append(b.log, a.Data)
	if n, _ := b.view().Quarantined(); n > 0 {
		b.Fatalf("%s: %v", a.Entry.Commands[0].Op.Name(), a.Errs[0])
	}
	if b.applied != nil {
		b.applied(a.Before, a.Entry, a.Errs)
	}
}

func (b *bed) view() *state.View { return b.store.View() }

func (b *bed) check(err error) {
	b.Helper()
	if err != nil {
		b.Fatalf("%v", err)
	}
}

func person(name string) ci.Actor { return ci.Actor{Kind: ci.ActorUser, Name: name} }

// do applies an op as bob.
func (b *bed) do(op state.Op) error { return b.propose(b.Context(), person("bob"), op) }

func (b *bed) must(op state.Op) {
	b.Helper()
	b.check(b.propose(b.Context(), ci.System, op))
}

func (b *bed) rotateSecret() {
	b.must(&state.SetSecret{ID: ci.SecretID{Tenant: "shop", Kind: ci.SecretValue, Name: "db"}, Value: ci.Sealed{Key: "dk", Data: []byte(id.New())}})
}

// revokeSecret revokes all versions of the secret but the current one.
func (b *bed) revokeSecret() {
	secret := ci.SecretID{Tenant: "shop", Kind: ci.SecretValue, Name: "db"}
	b.must(&state.RevokeSecret{ID: secret, Version: b.view().Secret(secret).Version})
}

// policy applies a policy for prod.
func (b *bed) policy(rules string) {
	b.Helper()
	text := "policy: production\napplies: { tier: production }\n" + rules
	p, problems := spec.ParsePolicy([]byte(text), "policy.yaml", nil)
	b.check(problems.Err())
	b.must(&state.ApplyPolicy{Policy: *p, Text: text})
}

// commit changes files of the linked directory.
func (b *bed) commit(branch string, changes files) string {
	within := files{"counter": id.New()}
	maps.Copy(within, changes)
	all := files{}
	for name, text := range within {
		all[strings.TrimPrefix(b.dir+"/"+name, "/")] = text
	}
	return b.forge.Push(repoName, branch, all).After
}

// start creates the run of a workflow at a commit, as a push would.
func (b *bed) start(workflow, branch, commit string, edits ...func(*submit.Request)) ci.RunID {
	b.Helper()
	req, err := b.cfg.Repos.WorkflowAt(b.Context(), link, ci.Source{SHA: commit, Ref: "refs/heads/" + branch, Branch: branch}, workflow)
	b.check(err)
	if req.Trigger.Event = ci.OnPush; branch == "main" {
		req.Trust = ci.TrustProtected
	}
	for _, edit := range edits {
		edit(&req)
	}
	res, err := b.cfg.Submit(b.Context(), req)
	b.check(err)
	return res.Run
}

// push commits to main and starts the build.
func (b *bed) push(changes files) string {
	b.Helper()
	commit := b.commit("main", changes)
	b.start("build", "main", commit)
	return commit
}

// ship pushes a commit and lets everything run.
func (b *bed) ship(changes files) string {
	b.Helper()
	commit := b.push(changes)
	b.settle()
	return commit
}

func imageOf(commit string) string { return "registry.test/api@sha256:" + id.Hash(commit) }

func (b *bed) activeRuns() (runs []*ci.Run) {
	b.view().ActiveRuns(func(r *ci.Run) bool { runs = append(runs, r); return true })
	return runs
}

// schedule is one pass of the engine.
func (b *bed) schedule() {
	for _, r := range b.activeRuns() {
		ops, _ := engine.Advance(r, b.clusterTime(), func() ci.AttemptID { return ci.AttemptID(id.New()) }, nil)
		for _, op := range ops {
			b.must(op)
		}
	}
}

// execute completes every queued attempt.
func (b *bed) execute() {
	for _, r := range b.activeRuns() {
		for _, s := range r.Steps {
			if at := s.Last(); at != nil && at.State == ci.AttemptQueued && r.Cancel == nil && !s.State.Terminal() {
				b.finish(r, s.ID, at.ID)
			}
		}
	}
}

func (b *bed) finish(r *ci.Run, step string, attempt ci.AttemptID) {
	b.must(&state.AssignAttempt{Run: r.ID, Step: step, Attempt: attempt, Agent: "a1"})
	fence := b.view().Run(r.ID).Step(step).Attempt(attempt).Fence
	b.must(&state.AcceptAttempt{Run: r.ID, Step: step, Attempt: attempt, Fence: fence, Agent: "a1"})
	report := &state.ReportAttempt{Run: r.ID, Step: step, Attempt: attempt, Fence: fence, Agent: "a1", Phase: state.PhaseFinal, Outcome: ci.AttemptSucceeded, Exited: true}
	switch {
	case step == "image":
		report.Outputs, report.Artifacts = map[string]string{"ref": imageOf(r.Source.SHA)}, []ci.Artifact{{Path: "a.deb", Size: 1, SHA256: id.Hash(r.Source.SHA)}}
	case step == "probe" && b.badTests[r.Source.SHA]:
		report.Outcome, report.Reason, report.ExitCode = ci.AttemptFailed, ci.ReasonExitCode, 1
	}
	b.must(report)
}

// rollOut ends the rollouts of containers.
func (b *bed) rollOut() {
	b.startDatabases()
	for _, s := range b.view().Services() {
		d := b.view().Deployment(s.Key, s.Target)
		if d == nil || d.Phase == service.PhaseWorkflow {
			continue
		}
		op := &state.ReconcileService{Key: s.Key, Version: s.Version, Phase: service.PhaseSucceeded}
		if b.badImages[b.view().Release(d.Release).Source.SHA] {
			op.Phase, op.Reason, op.Instances = service.PhaseFailed, "the health check failed", s.Instances
		} else if b.noHost {
			op.Phase, op.Reason, op.Instances = service.PhaseFailed, service.StalledReason+"5m: no host has capacity", s.Instances
		} else if s.Replicas(d) > 0 {
			op.Volumes = b.newVolumes(d)
			op.Instances = []service.Instance{{
				ID: service.InstanceID(id.New()), Deployment: d.Number, Agent: "a1", Want: service.WantRun,
				Status: service.Status{State: service.StateHealthy}, HealthySince: b.clusterTime(),
			}}
		}
		b.must(op)
	}
}

// jobs returns what the leader's loop would start.
func (b *bed) jobs() []job {
	jobs := []job{{builds: link}}
	for _, r := range b.activeRuns() {
		for _, s := range r.Steps {
			if ref := (promotion.StepRef{Run: r.ID, Step: s.ID, Generation: s.Generation}); b.view().OpenDeployStep(ref) != nil && s.Promotion == "" {
				jobs = append(jobs, job{step: ref})
			}
		}
	}
	jobs = append(jobs, job{key: beta}, job{key: prod})
	for _, p := range b.view().OpenPromotions() {
		if p.Key.Sandbox != "" {
			jobs = append(jobs, job{key: p.Key})
		}
	}
	return jobs
}

// lead is one pass of the leader. A failure that may pass is left to the next one.
func (b *bed) lead() {
	for _, j := range b.jobs() {
		if _, err := b.work(b.Context(), j); !reconcile.Temporary(err) {
			b.check(err)
		}
	}
}

// until runs the given parts of the cluster, by default all, until done or until nothing changes.
func (b *bed) until(done func() bool, parts ...func()) {
	b.Helper()
	if parts == nil {
		parts = []func(){b.schedule, b.execute, b.rollOut, b.lead}
	}
	for range 200 {
		before := len(b.log)
		for _, part := range parts {
			if done() {
				return
			}
			part()
		}
		if len(b.log) == before {
			return
		}
	}
	b.Fatalf("the cluster does not come to rest: %s; %s", b.history(beta), b.history(prod))
}

func (b *bed) settle() { b.Helper(); b.until(func() bool { return false }) }

// reach runs the cluster until a key's active promotion has a state.
func (b *bed) reach(k service.Key, want promotion.State) *promotion.Promotion {
	b.Helper()
	reached := func() bool { p := b.view().ActivePromotion(k); return p != nil && p.State == want }
	if b.until(reached); !reached() {
		b.Fatalf("%s did not reach %s: %s", k, want, b.history(k))
	}
	return b.view().ActivePromotion(k)
}

func (b *bed) last(k service.Key) *promotion.Promotion {
	list := b.view().Promotions(k)
	return list[len(list)-1]
}

func (b *bed) history(k service.Key) string {
	var list []string
	for _, p := range b.view().Promotions(k) {
		list = append(list, fmt.Sprintf("%s %s", p.ReleaseName(), p.State))
	}
	return strings.Join(list, ", ")
}

// expect checks what a key runs, and the releases and states of its promotions.
func (b *bed) expect(k service.Key, runs, history string) {
	b.Helper()
	got := "nothing"
	if r := serving(b.view(), k); r != nil {
		got = r.Name()
	}
	if got != runs || b.history(k) != history {
		var messages []string
		for _, p := range b.view().Promotions(k) {
			messages = append(messages, p.Message)
		}
		b.Fatalf("%s runs %s after [%s], want %s after [%s]; messages %q, builds %v", k, got, b.history(k), runs, history, messages, b.view().Builds())
	}
}

func (b *bed) contains(text, want string) {
	b.Helper()
	if !strings.Contains(text, want) {
		b.Fatalf("%q does not contain %q", text, want)
	}
}

func (b *bed) refuses(err error, want string) {
	b.Helper()
	b.contains(fmt.Sprint(err), want)
}

// ask makes a user's request.
func (b *bed) ask(name string, req Request) *promotion.Promotion {
	b.Helper()
	req.Actor, req.User = person(name), name
	p, err := b.Request(b.Context(), req)
	b.check(err)
	return p
}

// deploy is `slipway deploy -f` by bob.
func (b *bed) deploy(k service.Key, text, image string) *promotion.Promotion {
	b.Helper()
	f, problems := spec.ParseService([]byte(text), spec.Options{})
	b.check(problems.Err())
	r, err := NewRelease(b.view(), "shop", f, image, "")
	b.check(err)
	return b.ask("bob", Request{Key: k, Via: promotion.ViaDeploy, NewRelease: r})
}

func (b *bed) approve(name string, p *promotion.Promotion) error {
	return b.Decide(b.Context(), b.view().Promotion(p.ID), name, false, "", "")
}

// audit returns the actions of the audit entries about a commit, oldest first.
func (b *bed) audit(commit string) (actions []string) {
	b.view().AuditDesc(state.AuditKey{Index: b.view().Index() + 1}, func(_ state.AuditKey, e *ci.AuditEntry) bool {
		if e.SHA == commit && e.Action != "run.create" {
			actions = append(actions, e.Action)
		}
		return true
	})
	slices.Reverse(actions)
	return actions
}
