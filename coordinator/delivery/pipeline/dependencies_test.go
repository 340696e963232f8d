package pipeline

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// teamBed has the services web and stock in linked directories of one repository on a forge.
type teamBed struct {
	*bed
	pulls int
}

const teamRepo = "acme/teams"

var (
	webBeta = service.Key{Environment: "beta", Service: "web"}
	webProd = service.Key{Environment: "prod", Service: "web"}
)

func teamFile(name string) string {
	return strings.NewReplacer("service: api", "service: "+name, "verify: smoke\n", "", ", secrets: [db]", "").Replace(plainFile)
}

func newTeamBed(t *testing.T) *teamBed {
	b := &teamBed{bed: currentBed(t, plainFile)}
	b.forge.AddRepo(teamRepo)
	sealed := ci.Sealed{Key: "forge-key", Data: []byte("d")}
	b.must(&state.PutDataKeys{Keys: []ci.DataKey{{ID: "forge-key", WrappedBy: "wk", Wrapped: []byte("w")}}})
	b.must(&state.PutForge{Forge: ci.Forge{Name: "hub", Kind: "gitea", URL: "https://forge.test", Credential: sealed, WebhookSecret: sealed}})
	info, err := b.forge.Repository(t.Context(), teamRepo)
	b.check(err)
	for _, name := range []string{"web", "stock"} {
		b.must(&state.LinkRepo{Repo: ci.Repo{
			ID: ci.RepoID(name), Tenant: "shop", Forge: "hub", ForgeID: info.ID, Name: teamRepo, URL: info.CloneURL, DefaultBranch: "main", Dir: name,
		}})
		commit := b.forge.Push(teamRepo, "main", files{name + "/" + serviceFile: teamFile(name), name + "/.slipway/build.yaml": "name: build\n" + buildSteps})
		b.release(name, commit.After)
	}
	return b
}

func (b *teamBed) settle() {
	b.Helper()
	lead := func() {
		for _, name := range []string{"web", "stock"} {
			for _, j := range []job{{builds: ci.RepoID(name)}, {key: service.ParseKey("beta/" + name)}, {key: service.ParseKey("prod/" + name)}} {
				_, err := b.work(b.Context(), j)
				b.check(err)
			}
		}
	}
	b.now = b.now.Add(time.Minute) // cached failures expire
	b.until(func() bool { return false }, b.schedule, b.execute, b.rollOut, lead)
}

func (b *teamBed) release(name, commit string) {
	b.Helper()
	b.releaseBy(ci.OnPush, name, commit)
}

func (b *teamBed) releaseBy(event ci.TriggerEvent, name, commit string) {
	b.Helper()
	req, err := b.cfg.Repos.WorkflowAt(b.Context(), ci.RepoID(name), ci.Source{SHA: commit, Ref: "refs/heads/main", Branch: "main"}, "build")
	b.check(err)
	req.Trigger.Event, req.Trust = event, ci.TrustProtected
	_, err = b.cfg.Submit(b.Context(), req)
	b.check(err)
	b.settle()
}

// open opens a pull request that changes a directory.
func (b *teamBed) open(dir string, on ...int) int {
	branch := id.New()
	b.forge.Push(teamRepo, branch, files{dir + "/" + branch: "new"})
	b.forge.OpenPullRequest(teamRepo, "ann", branch)
	b.pulls++
	b.depend(b.pulls, on...)
	return b.pulls
}

// depend records dependencies without a merge commit, as if the end of the pull request were processed late.
func (b *teamBed) depend(number int, on ...int) {
	op := &state.SetDependencies{Link: "web", Number: number}
	for _, other := range on {
		op.On = append(op.On, state.Dependency{Pull: state.PullOf(b.view().Repo("web"), other)})
	}
	b.must(op)
}

func (b *teamBed) merge(number int) string {
	pr, err := b.forge.PullRequest(b.Context(), teamRepo, number)
	b.check(err)
	b.check(b.forge.Merge(b.Context(), teamRepo, number, pr.HeadCommit, false))
	pr, err = b.forge.PullRequest(b.Context(), teamRepo, number)
	b.check(err)
	return pr.MergeCommit
}

func (b *teamBed) wantWaiting(k service.Key, why string) {
	b.Helper()
	p := b.last(k)
	if p.State != promotion.Waiting {
		b.Fatalf("%s: %s", k, b.history(k))
	}
	b.contains(p.Decision.Verdict.Summary(), why)
}

func TestPromotionWaitsForDependency(t *testing.T) {
	t.Parallel()
	b := newTeamBed(t)
	stock := b.open("stock")
	library := b.open("docs", stock)
	web := b.open("web", library)
	stockMerge := b.merge(stock)
	b.merge(library)
	b.release("web", b.merge(web))
	b.wantWaiting(webBeta, "acme/teams#2 depends on acme/teams#1, which is not yet running and verified in beta: waiting for stock")

	// A later release has the pull request too.
	b.release("web", b.forge.Push(teamRepo, "main", files{"web/more": "new"}).After)
	b.wantWaiting(webBeta, "waiting for stock")

	b.badImages[stockMerge] = true
	b.release("stock", stockMerge)
	b.wantWaiting(webBeta, "waiting for stock")
	b.release("stock", b.forge.Push(teamRepo, "main", files{"stock/fix": "new"}).After)
	b.expect(webProd, "r3", "r1 succeeded, r3 succeeded")

	// Neither rollback waits, and the gate closes again after both.
	for _, k := range []service.Key{service.ParseKey("prod/stock"), webProd} {
		b.ask("bob", Request{Key: k, Via: promotion.ViaRollback})
		b.settle()
	}
	b.ask("bob", Request{Key: webProd, Via: promotion.ViaPromote, Release: "r3"})
	b.settle()
	b.wantWaiting(webProd, "verified in prod: waiting for stock")
	b.depend(web)
	b.settle()
	if got := serving(b.view(), webProd).Name(); got != "r3" {
		t.Errorf("without the line, prod runs %s", got)
	}
}

func TestReleaseOfAPullRequestWaitsForItsDependency(t *testing.T) {
	t.Parallel()
	b := newTeamBed(t)
	web := b.open("web", b.open("stock"))
	pr, err := b.forge.PullRequest(b.Context(), teamRepo, web)
	b.check(err)
	release := *serving(b.view(), webBeta)
	release.ID, release.Number, release.Run, release.Trust = "of-the-pull-request", 0, "", ci.TrustMember
	release.Source = ci.Source{Repo: release.Source.Repo, SHA: pr.HeadCommit, Ref: ci.PullRef(web)}
	b.must(&state.CreateRelease{Release: release})
	b.ask("bob", Request{Key: webBeta, Via: promotion.ViaPromote, Release: "r2"})
	b.settle()
	b.wantWaiting(webBeta, "acme/teams#2 depends on acme/teams#1, which is not merged")
}

func TestSquashedPullRequestWaitsForItsDependency(t *testing.T) {
	t.Parallel()
	b := newTeamBed(t)
	web := b.open("web", b.open("stock"))
	b.forge.Push(teamRepo, "side", files{"web/side": "new"})
	b.forge.Retarget(teamRepo, web, "side")
	b.merge(web)
	squash := b.merge(b.forge.OpenPullRequest(teamRepo, "ann", "side").PullRequest.Number)
	b.must(&state.LandPull{Link: "web", Number: web, Landing: state.Landing{Branch: "main", Commit: squash}})
	b.depend(web, 1, 9) // an edit keeps the landing
	b.release("web", squash)
	b.wantWaiting(webBeta, "acme/teams#2 depends on acme/teams#1, which is not merged")
}

func TestManualReleaseWaitsForThePushOfItsCommit(t *testing.T) {
	t.Parallel()
	b := newTeamBed(t)
	process := func(commit string) {
		head := ci.Head{Repo: "web", Ref: "refs/heads/main", Commit: commit}
		if old := b.view().Head("web", head.Ref); old != nil {
			head.Version = old.Version
		}
		b.must(&state.AdvanceRepo{ID: "web", Heads: []ci.Head{head}})
	}
	process(b.forge.Push(teamRepo, "main", files{"web/seen": "new"}).After)
	unseen := b.forge.Push(teamRepo, "main", files{"web/unseen": "new"}).After
	b.releaseBy(ci.OnDispatch, "web", unseen)
	b.wantWaiting(webBeta, "has not yet processed the push")
	process(unseen)
	b.settle()
	b.expect(webProd, "r2", "r1 succeeded, r2 succeeded")
}

func TestDependencyGate(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		// prepare returns the pull request whose merge is released.
		prepare func(b *teamBed) int
		want    string // empty if the gate is open
	}{
		"an open dependency": {func(b *teamBed) int { return b.open("web", b.open("stock")) }, "which is not merged"},
		"a closed one": {func(b *teamBed) int {
			b.forge.ClosePullRequest(teamRepo, b.open("stock"))
			return b.open("web", 1)
		}, "closed without a merge"},
		"a cycle": {func(b *teamBed) int {
			b.merge(b.open("stock", 2))
			return b.open("web", 1)
		}, "cycle: acme/teams#2 → acme/teams#1 → acme/teams#2"},
		"an unreadable forge": {func(b *teamBed) int {
			b.merge(b.open("docs"))
			b.forge.Fail(func(method string) error {
				if method == "PullRequestChanges" {
					return forge.ErrDenied
				}
				return nil
			})
			return b.open("web", 1)
		}, "cannot check the dependencies"},
		"a change to the same service": {func(b *teamBed) int {
			b.merge(b.open("web"))
			return b.open("web", 1)
		}, ""},
		"the dependency of another directory": {func(b *teamBed) int {
			b.merge(b.open("stock", 9))
			return b.open("web")
		}, ""},
		"the dependency of an open pull request": {func(b *teamBed) int {
			b.open("web", 9)
			return b.open("web")
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			b := newTeamBed(t)
			b.release("web", b.merge(tt.prepare(b)))
			if tt.want == "" {
				b.expect(webProd, "r2", "r1 succeeded, r2 succeeded")
				return
			}
			b.wantWaiting(webBeta, tt.want)
		})
	}
}

func TestDependencyThatCannotArriveNamesAWorkingRemedy(t *testing.T) {
	t.Parallel()
	const removeLine = "remove the Depends-On line from acme/teams#2"
	retire := func(b *teamBed) {
		b.must(&state.RetireService{Tenant: "shop", Service: "stock"})
		for _, s := range b.view().Services() {
			if s.Removing { // as the planner does once the instances have stopped
				b.must(&state.ReconcileService{Key: s.Key, Version: s.Version, Delete: true})
			}
		}
	}
	edit := func(b *teamBed) { b.depend(2) }
	for name, tt := range map[string]struct {
		cause, clear func(*teamBed)
		why, remedy  string
	}{
		"a retired service": {retire, edit, "changes a retired service", removeLine},
		"a reinstated service": {retire, func(b *teamBed) {
			b.must(&state.ReinstateService{Tenant: "shop", Service: "stock"})
			b.release("stock", b.forge.Push(teamRepo, "main", files{"stock/more": "new"}).After)
		}, "changes a retired service", "slipway service reinstate stock"},
		"an unlinked directory": {func(b *teamBed) { b.must(&state.UnlinkRepo{ID: "stock"}) }, edit, "no longer linked", removeLine},
		"a missing earlier stage": {func(b *teamBed) {
			file := strings.Replace(teamFile("stock"), "[beta,", "[gone, beta,", 1)
			b.release("stock", b.forge.Push(teamRepo, "main", files{"stock/" + serviceFile: file}).After)
		}, edit, "the pipeline of stock no longer leads there", removeLine},
		"a line in an unlinked repository": {func(b *teamBed) {
			other := ci.Repo{ID: "other", Tenant: "shop", Forge: "hub", ForgeID: 999, Name: "acme/other", URL: "https://forge.test/acme/other", DefaultBranch: "main"}
			b.must(&state.LinkRepo{Repo: other})
			b.must(&state.SetDependencies{Link: other.ID, Number: 7, On: []state.Dependency{{Pull: state.PullOf(b.view().Repo("web"), 1)}}})
			b.must(&state.SetDependencies{Link: "web", Number: 2, On: []state.Dependency{{Pull: state.PullOf(&other, 7)}}})
			b.must(&state.UnlinkRepo{ID: other.ID})
		}, edit, "#7 of an unlinked repository", removeLine},
	} {
		t.Run(name, func(t *testing.T) {
			b := newTeamBed(t)
			b.merge(b.open("stock"))
			b.release("web", b.merge(b.open("web", 1)))
			tt.cause(b)
			b.settle()
			b.wantWaiting(webBeta, tt.why)
			for _, c := range b.last(webBeta).Decision.Verdict.Unmet() {
				b.contains(c.Remedy, tt.remedy)
			}
			tt.clear(b)
			b.settle()
			b.expect(webProd, "r2", "r1 succeeded, r2 succeeded")
		})
	}
}
