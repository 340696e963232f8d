package report

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

var prod = service.Key{Environment: "prod", Service: "api"}

// shipping promotes releases to prod, and keeps what a reporter would have written: only what the state has marked.
type shipping struct {
	*testing.T
	*statetest.Proposer
	forge    *forgetest.Memory
	requests int
	removes  string            // the commit that the next promotion takes out of prod
	statuses map[string]string // by commit
	comments map[int]string
}

func newShipping(t *testing.T) *shipping {
	s := &shipping{
		T: t, Proposer: &statetest.Proposer{Store: state.New()}, forge: forgetest.NewMemory("acme/api"),
		statuses: map[string]string{}, comments: map[int]string{},
	}
	s.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	s.must(&state.RaiseLevel{Level: state.Level})
	s.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	s.must(&state.PutForge{Forge: ci.Forge{Name: "hub"}})
	s.must(&state.LinkRepo{Repo: ci.Repo{ID: "link", Tenant: "shop", Forge: "hub", Name: "acme/api", URL: "https://hub.test/acme/api.git"}})
	s.must(&state.PutEnvironment{Environment: service.Environment{Name: "prod"}, Create: true})
	return s
}

func (s *shipping) must(op state.Op) {
	s.Helper()
	s.apply(op)
	v := s.Store.View()
	for _, r := range v.Reports("link") {
		l := &locator{view: v, repo: v.Repo("link"), commit: r.Commit, forge: s.forge, known: ancestry{}}
		if r.PullRequest == 0 {
			p := l.at(s.Context(), r.Placement)
			s.statuses[r.Commit] = fmt.Sprint(p.state, ": ", p.text)
		} else {
			l.commit = state.MergeCommit(v, l.repo, r.PullRequest)
			s.comments[r.PullRequest] = placementSection(l.commit, l.everywhere(s.Context()))
		}
		s.apply(&state.ReportSent{Key: r.Key(), Version: r.Version})
	}
}

func (s *shipping) apply(op state.Op) {
	s.Helper()
	if _, err := s.Propose(s.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		s.Fatalf("%s: %v", op.Name(), err)
	}
}

func (s *shipping) commit(text string) string {
	return s.forge.Push("acme/api", "main", map[string]string{"file": text}).After
}

func (s *shipping) merged(number int, commit string) {
	pull := &ci.PullHead{Number: number, Closed: true, Author: "ann", MergeCommit: commit}
	s.must(&state.AdvanceRepo{ID: "link", Heads: []ci.Head{{Ref: ci.PullRef(number), Commit: fmt.Sprint("head", number), Pull: pull}}})
}

// request asks to promote a new release of the first commit. It waits for an approval.
func (s *shipping) request(commits ...string) string {
	s.requests++
	id := fmt.Sprint("p", s.requests)
	s.must(&state.CreateRelease{Release: service.Release{
		ID: id, Tenant: "shop", Image: "api", Repo: "link", Trust: ci.TrustProtected,
		Source: ci.Source{SHA: commits[0]}, File: service.File{Service: "api"},
	}})
	d := promotion.Decision{Verdict: policy.Verdict{Conditions: []policy.Condition{{Gate: policy.GateApprovals}}}}
	if s.removes != "" {
		d.Changes.Removed = []promotion.Commit{{SHA: s.removes}}
	}
	for _, commit := range commits {
		d.Changes.Commits = append(d.Changes.Commits, promotion.Commit{SHA: commit})
	}
	s.must(&state.RequestPromotion{Request: promotion.Request{ID: id, Key: prod, Via: promotion.ViaPromote, Release: id}, Decision: d})
	return id
}

func (s *shipping) deploy(id string) {
	for _, to := range []promotion.State{promotion.Deploying, promotion.Succeeded} {
		v := s.Store.View()
		p := v.Promotion(id)
		if to == promotion.Succeeded {
			s.must(&state.ReconcileService{Key: prod, Version: v.Service(prod).Version, Phase: service.PhaseSucceeded})
		}
		s.must(&state.AdvancePromotion{
			ID: id, From: p.State, Version: p.Version, To: to, Decision: &promotion.Decision{Changes: p.Decision.Changes}, Inputs: v.GateInputs(p),
		})
	}
}

func (s *shipping) want(commits []string, want ...string) {
	s.Helper()
	var got []string
	for _, commit := range commits {
		got = append(got, s.statuses[commit])
	}
	if !slices.Equal(got, want) {
		s.Errorf("statuses %q, want %q", got, want)
	}
}

func (s *shipping) wantComment(number int, text string) {
	s.Helper()
	if !strings.Contains(s.comments[number], text) {
		s.Errorf("the comment on #%d lacks %q:\n%s", number, text, s.comments[number])
	}
}

func TestStatusesAndCommentsFollowACommit(t *testing.T) {
	const running = "success: Running"
	s := newShipping(t)
	c := []string{s.commit("a"), s.commit("b"), s.commit("c"), s.commit("d")}
	s.deploy(s.request(c[0]))
	s.want(c, running, "", "", "")

	s.merged(1, c[1]) // it has no release of its own
	second := s.request(c[2], c[1])
	s.want(c, running, "pending: r2 needs approval", "pending: r2 needs approval", "")
	s.wantComment(1, "| `api` | `prod` | ⏳ [r2 needs approval](</promotions/p2>) |")
	s.deploy(second)
	s.deploy(s.request(c[3]))
	s.want(c, running, running, running, running)
	s.merged(2, c[3]) // the forge's webhook is late
	s.wantComment(2, "✅ [Running]")

	s.must(&state.RequestPromotion{Request: promotion.Request{ID: "back", Key: prod, Via: promotion.ViaRollback, Release: "p1", Restores: 1}})
	s.deploy("back")
	s.want(c, running, "failure: r3 was rolled back", "failure: r3 was rolled back", "failure: r3 was rolled back")
	s.wantComment(1, "❌ [r3 was rolled back]")

	// A newer release of an older commit does not bring the later ones back.
	s.deploy(s.request(c[1]))
	s.wantComment(1, "✅ [Running]")
	s.wantComment(2, "❌")

	s.removes = c[1]
	s.deploy(s.request(c[0]))
	s.wantComment(1, "❌")

	s.must(&state.RemoveService{Key: prod})
	s.must(&state.ReconcileService{Key: prod, Version: s.Store.View().Service(prod).Version, Delete: true})
	s.wantComment(1, "[Not deployed]")
}

func TestCommentOffersMergeOnlyUnderAPolicy(t *testing.T) {
	for _, queue := range []bool{false, true} {
		text := comment(&ci.Repo{}, &ci.Head{Pull: &ci.PullHead{}}, sandboxResult{}, mergeState{queue: queue}, nil)
		if strings.Contains(text, "`/merge`") != queue {
			t.Errorf("with a merge queue %t:\n%s", queue, text)
		}
	}
}
