package state

import (
	"cmp"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/evidence"
	"github.com/slipway-ci/slipway/coordinator/runs/branchstate"
	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[SetBadge](4) }

// maxBadges is the maximum number of badges of one link.
const maxBadges = 100

// branchStateLevel is the level from which a badge shows branchstate.Decide.
const branchStateLevel = 10

// Badge publishes the result of a workflow file on the default branch of a link.
type Badge struct {
	// ID is random, and is all that the public URL contains.
	ID   string
	Repo ci.RepoID
	File string
	// Run is the newest run that counts. The badge keeps its outcome, because the run may be archived.
	Run    ci.RunID `json:",omitempty"`
	Passed bool     `json:",omitempty"`
	// CommitRun is that of Run.
	CommitRun ci.RunID `json:",omitempty" level:"10"`
	// Incomplete is set, with Passed, if the run has left out jobs.
	Incomplete bool `json:",omitempty" level:"10"`
}

const badgesByID = 0

func badgeKey(repo ci.RepoID, file string) string { return join(string(repo), file) }

var badgeTable = register(tableSpec[string, *Badge]{
	name: "badge", field: func(t *tables) **table[string, *Badge] { return &t.badges },
	less: cmp.Less[string], key: func(b *Badge) string { return badgeKey(b.Repo, b.File) },
	indexes: indexed(func(b *Badge, emit func(string)) { emit(join(b.ID, badgeKey(b.Repo, b.File))) }),
})

// SetBadge enables the badge of a workflow file under ID, or disables it if ID is empty.
// A badge that is already enabled keeps its ID.
type SetBadge struct {
	Repo ci.RepoID
	File string
	ID   string `json:",omitempty"`
}

// Name returns "badge.set".
func (*SetBadge) Name() string { return "badge.set" }

// PreferredLevel returns branchStateLevel.
func (*SetBadge) PreferredLevel() int { return branchStateLevel }

func (o *SetBadge) apply(x *tx) error {
	repo, err := x.repo(o.Repo)
	if err != nil {
		return err
	}
	key := badgeKey(o.Repo, o.File)
	if _, enabled := x.t.badges.get(key); enabled == (o.ID != "") {
		return nil
	}
	what := repo.String() + ": " + o.File
	if o.ID == "" {
		x.t.badges.delete(key)
		x.record(ci.AuditEntry{Tenant: repo.Tenant, Action: "badge.disable", Before: what}, true)
		return nil
	}
	if err := checkID("badge", o.ID); err != nil {
		return err
	}
	v := x.view()
	if len(BadgesOf(v).List(o.Repo)) >= maxBadges {
		return ci.Errorf(ci.Exhausted, "%s has %d badges, which is the limit; disable one first", repo, maxBadges)
	}
	b := &Badge{ID: o.ID, Repo: o.Repo, File: o.File}
	if x.t.level.Level >= branchStateLevel {
		b = x.decideBadge(b, repo, ci.NewWorkflowKey(repo.URL, o.File))
	} else {
		v.MatchingRuns(func(t ci.TenantID) bool { return t == repo.Tenant }, RunFilter{Branch: repo.DefaultBranch}, "", func(r *ci.Run) bool {
			if x.countsForBadge(repo, r) && r.Trigger.File == o.File {
				b.Run, b.Passed = r.ID, r.State == ci.RunPassed
			}
			return b.Run == ""
		})
	}
	x.t.badges.put(key, b)
	x.record(ci.AuditEntry{Tenant: repo.Tenant, Action: "badge.enable", After: what}, true)
	return nil
}

// decideBadge returns a badge with the state of its workflow. An archived result stands until its commit or a newer one has another.
func (x *tx) decideBadge(b *Badge, repo *ci.Repo, workflow ci.WorkflowKey) *Badge {
	s := branchstate.Decide(x.t.listedUnder(workflowBranchPrefix(repo.Tenant, workflow, repo.DefaultBranch, true)), true)
	_, present := x.t.runs.get(b.Run)
	if s.Result == nil || (!present && s.Result.CommitOrder() < cmp.Or(b.CommitRun, b.Run)) {
		return b
	}
	return &Badge{
		ID: b.ID, Repo: b.Repo, File: b.File, Run: s.Result.ID, CommitRun: s.Result.CommitRun,
		Passed: s.Outcome != branchstate.Failed, Incomplete: s.Outcome == branchstate.Incomplete,
	}
}

// countsForBadge is the rule of the levels below branchStateLevel, whose logs must replay unchanged.
// It reports whether a run is a finished test of the whole workflow on the link's default branch.
// The ref decides and not the branch, which a pull request or a client can call main.
func (x *tx) countsForBadge(repo *ci.Repo, r *ci.Run) bool {
	if x.t.level.Level >= originLevel {
		verdict := evidence.Of(r)
		if r.State != ci.RunPassed {
			verdict.NotRun = "" // a part of the work is enough to show a failure
		}
		if verdict != (evidence.Verdict{}) {
			return false
		}
	}
	t := r.Trigger
	return t != nil && t.Repo == repo.ID && t.PullRequest == 0 && t.Promotion == nil &&
		r.Trust == ci.TrustProtected && r.Source.Ref == "refs/heads/"+repo.DefaultBranch &&
		len(r.Only)+len(r.Skip) == 0 && r.State.Terminal() && r.State != ci.RunCanceled
}

// updateBadge updates the badge of a run that has just finished.
func (x *tx) updateBadge(old, r *ci.Run) {
	if r.Trigger == nil || old == nil || old.State == r.State || !r.State.Terminal() {
		return
	}
	key := badgeKey(r.Trigger.Repo, r.Trigger.File)
	b, enabled := x.t.badges.get(key)
	repo, linked := x.t.repos.get(r.Trigger.Repo)
	switch {
	case !enabled || !linked:
	case x.t.level.Level >= branchStateLevel:
		x.t.badges.put(key, x.decideBadge(b, repo, r.WorkflowKey()))
	case r.ID >= b.Run && x.countsForBadge(repo, r):
		x.t.badges.put(key, &Badge{ID: b.ID, Repo: b.Repo, File: b.File, Run: r.ID, Passed: r.State == ci.RunPassed})
	}
}

// Badges reads the enabled badges.
type Badges struct{ v *View }

// BadgesOf returns the badges in a view.
func BadgesOf(v *View) Badges { return Badges{v} }

// ByID returns the badge with an ID, or nil.
func (b Badges) ByID(id string) (found *Badge) {
	if checkID("badge", id) != nil {
		return nil
	}
	prefix := join(id, "")
	b.v.t.badges.indexes[badgesByID].ascend(prefix, func(key string) bool {
		found, _ = b.v.t.badges.get(strings.TrimPrefix(key, prefix))
		return false
	})
	return found
}

// List returns the badges of a link, by file.
func (b Badges) List(repo ci.RepoID) (list []*Badge) {
	b.v.t.badges.ascend(badgeKey(repo, ""), func(_ string, badge *Badge) bool {
		if badge.Repo == repo {
			list = append(list, badge)
		}
		return badge.Repo == repo
	})
	return list
}
