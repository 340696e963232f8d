package pipeline

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

var stockProd = service.Key{Environment: "prod", Service: "stock"}

// openWith opens a pull request with one commit.
func (b *teamBed) openWith(changes files, on ...int) int {
	branch := id.New()
	b.forge.SetMessage(teamRepo, b.forge.Push(teamRepo, branch, changes).After, branch)
	b.forge.OpenPullRequest(teamRepo, "ann", branch)
	b.pulls++
	b.depend(b.pulls, on...)
	return b.pulls
}

// releasePush pushes to main without a pull request, and builds a service.
func (b *teamBed) releasePush(name string, changes files) {
	b.Helper()
	b.release(name, b.forge.Push(teamRepo, "main", changes).After)
}

func TestDependencyGateReadsContent(t *testing.T) {
	t.Parallel()
	endpoint, call := files{"stock/api": "route\nhandler\n"}, files{"web/page": "fetch\nrender\n"}
	shipCall := func(b *teamBed) { b.release("web", b.merge(b.openWith(call, 1))) }
	for name, tt := range map[string]struct {
		play         func(b *teamBed)
		waits, warns string
	}{
		"a reverted dependency": {waits: "reverted or incomplete in beta", play: func(b *teamBed) {
			b.release("stock", b.merge(b.openWith(endpoint)))
			b.releasePush("stock", files{"stock/api": ""})
			shipCall(b)
		}},
		"a restored dependency": {play: func(b *teamBed) {
			b.merge(b.openWith(endpoint))
			b.releasePush("stock", files{"stock/api": ""})
			shipCall(b)
			b.releasePush("stock", endpoint)
		}},
		"an edited dependency": {warns: "later commits of stock have altered", play: func(b *teamBed) {
			b.merge(b.openWith(endpoint))
			b.releasePush("stock", files{"stock/api": "route\nfaster handler\n"})
			shipCall(b)
		}},
		"a dependency that is squashed from a side branch": {play: func(b *teamBed) {
			b.forge.Push(teamRepo, "side", files{"side": "new"})
			b.forge.Retarget(teamRepo, b.openWith(endpoint), "side")
			b.merge(1)
			shipCall(b)
			b.wantWaiting(webBeta, "no release of stock has it yet")
			b.releasePush("stock", endpoint)
		}},
		"a dependency that builds no release": {play: func(b *teamBed) {
			b.releasePush("stock", files{"stock/.slipway/build.yaml": "name: build\non: {push: {paths: [stock/api]}}\n" + buildSteps})
			b.merge(b.openWith(files{"stock/README": "text"}))
			shipCall(b)
		}},
		"a dependency that the path filter selects": {waits: "waiting for stock", play: func(b *teamBed) {
			b.releasePush("stock", files{"stock/.slipway/build.yaml": "name: build\non: {push: {paths: [stock/api]}}\n" + buildSteps})
			b.merge(b.openWith(endpoint))
			shipCall(b)
		}},
		"a cherry-pick of an open pull request": {waits: "which is not merged", play: func(b *teamBed) {
			b.openWith(call, b.openWith(endpoint))
			b.releasePush("web", call)
		}},
		"a cherry-pick of a closed one": {waits: "which is not merged", play: func(b *teamBed) {
			b.forge.ClosePullRequest(teamRepo, b.openWith(call, b.openWith(endpoint)))
			b.releasePush("web", call)
		}},
		"some of its lines": {warns: "cannot tell whether the release has a part of acme/teams#2", play: func(b *teamBed) {
			b.openWith(call, b.openWith(endpoint))
			b.releasePush("web", files{"web/page": "fetch\n"})
		}},
		"a reverted dependent": {play: func(b *teamBed) {
			b.openWith(endpoint)
			shipCall(b)
			b.releasePush("web", files{"web/page": ""})
		}},
		"a dependent that is restored after its revert has shipped": {waits: "which is not merged", play: func(b *teamBed) {
			b.merge(b.openWith(call, b.openWith(endpoint)))
			b.releasePush("web", files{"web/page": ""})
			b.releasePush("web", call)
		}},
		"a near miss": {warns: "acme/teams#1: nearly", play: func(b *teamBed) {
			b.must(&state.SetDependencies{Link: "web", Number: b.openWith(call), On: []state.Dependency{{Problem: "nearly", Warning: true}}})
			b.release("web", b.merge(1))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newTeamBed(t)
			tt.play(b)
			if tt.waits != "" {
				b.wantWaiting(webBeta, tt.waits)
				return
			}
			if serving(b.view(), webProd) != b.view().Releases("web")[0] {
				t.Fatalf("prod lacks the newest release: %s", b.last(webBeta).Message)
			}
			conditions := b.last(webProd).Decision.Verdict.Conditions
			warned := slices.ContainsFunc(conditions, func(c policy.Condition) bool { return c.Warning && strings.Contains(c.Why, tt.warns) })
			if warned != (tt.warns != "") {
				t.Errorf("want the warning %q in %+v", tt.warns, conditions)
			}
		})
	}
}

func TestUnlinkedReleaseWaitsForALinkOrAWaiver(t *testing.T) {
	t.Parallel()
	b := newTeamBed(t)
	b.release("web", b.merge(b.open("web", b.open("stock"))))
	again := *b.view().Repo("web")
	again.ID = "again"
	b.must(&state.UnlinkRepo{ID: "web"})
	b.must(&state.LinkRepo{Repo: ci.Repo{ID: "plain", Tenant: "shop", Name: again.URL, URL: again.URL, DefaultBranch: "main", Dir: "web"}})
	b.settle()
	b.wantWaiting(webBeta, "no longer linked")

	b.must(&state.UnlinkRepo{ID: "plain"})
	b.must(&state.LinkRepo{Repo: again})
	b.ask("bob", Request{Key: webBeta, Via: promotion.ViaPromote, WaiveUnreadable: true, Note: "moved"})
	b.settle()
	b.wantWaiting(webBeta, "which is not merged") // a waiver opens no gate that can read its input

	b.must(&state.UnlinkRepo{ID: "again"})
	b.settle()
	b.expect(webBeta, "r2", "r1 succeeded, r2 succeeded")
	b.wantWaiting(webProd, "no longer linked")
	b.contains(strings.Join(b.audit(b.last(webBeta).Commit), " "), "promotion.waive")
}

func TestLostDependencyIsNamedAndRecorded(t *testing.T) {
	t.Parallel()
	endpoint := files{"stock/api": "route\n"}
	rollBack := func(k service.Key) func(*teamBed) {
		return func(b *teamBed) { b.ask("bob", Request{Key: k, Via: promotion.ViaRollback}) }
	}
	revert := func(b *teamBed) { b.releasePush("stock", files{"stock/api": ""}) }
	for name, tt := range map[string]struct{ lose, repair func(*teamBed) }{
		"a rollback, then one of the dependent": {rollBack(stockProd), rollBack(webProd)},
		"a rollback, then the line is removed":  {rollBack(stockProd), func(b *teamBed) { b.depend(2) }},
		"a revert, then the change again":       {revert, func(b *teamBed) { b.releasePush("stock", endpoint) }},
	} {
		t.Run(name, func(t *testing.T) {
			b := newTeamBed(t)
			wantMissing := func(n int) {
				t.Helper()
				b.settle()
				b.recordMissing(t.Context(), webProd)
				got := b.view().Service(webProd).MissingDependencies
				if len(got) != n {
					t.Fatalf("web lacks %+v, want %d entries", got, n)
				}
			}
			first := serving(b.view(), stockProd).ID
			b.release("stock", b.merge(b.openWith(endpoint)))
			b.release("web", b.merge(b.open("web", 1)))
			b.open("web", 1) // it has not shipped, so it is no dependent
			wantMissing(0)
			got := b.Dependents(t.Context(), b.view(), stockProd, first)
			if !slices.Equal(got, []Dependent{{Key: webProd, Tenant: "shop", Of: "acme/teams#2", On: "acme/teams#1"}}) {
				t.Errorf("the dependents are %+v", got)
			}

			tt.lose(b)
			wantMissing(1)
			b.elect()
			b.forge.Fail(func(string) error { return forge.ErrUnavailable })
			wantMissing(1)
			b.forge.Fail(nil)
			b.elect()
			tt.repair(b)
			wantMissing(0)
		})
	}
}

func TestRollbackWithoutALinkNamesPossibleDependents(t *testing.T) {
	t.Parallel()
	for name, link := range map[string]ci.RepoID{"its own": "stock", "the dependent's": "web"} {
		t.Run(name, func(t *testing.T) {
			b := newTeamBed(t)
			first := serving(b.view(), stockProd).ID
			b.release("stock", b.merge(b.open("stock")))
			b.release("web", b.merge(b.open("web", 1)))
			b.must(&state.UnlinkRepo{ID: link})
			got := b.Dependents(t.Context(), b.view(), stockProd, first)
			if len(got) != 1 || !got[0].Unknown {
				t.Errorf("the dependents are %+v", got)
			}
		})
	}
}
