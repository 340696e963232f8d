package state

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[LandPull](changesLevel) }

// Landing is a merge that has brought the changes of a pull request into a branch: its own, or that
// of a later pull request from a branch that had them. After a squash or a rebase, the history of
// Commit does not have the earlier merge.
type Landing struct {
	Branch, Commit string
	At             time.Time
}

// LandingIn returns the first merge that brought the pull request into a branch, or nil.
func (d *DependentPull) LandingIn(branch string) *Landing {
	i := slices.IndexFunc(d.Landings, func(l Landing) bool { return l.Branch == branch })
	if i < 0 {
		return nil
	}
	return &d.Landings[i]
}

// Lacks reports whether LandPull would store a landing.
func (d *DependentPull) Lacks(l Landing) bool {
	known := d.LandingIn(l.Branch)
	return known == nil || l.At.Before(known.At)
}

// LandPull adds a landing to the record of a pull request, which keeps the first one of each branch.
type LandPull struct {
	Link    ci.RepoID
	Number  int
	Landing Landing
}

// Name returns "pull_request.land".
func (*LandPull) Name() string { return "pull_request.land" }

func (o *LandPull) apply(x *tx) error {
	r, err := x.repo(o.Link)
	if err != nil {
		return err
	}
	old := GraphOf(x.view()).DependentPull(PullOf(r, o.Number))
	if old == nil || !old.Lacks(o.Landing) {
		return nil
	}
	d := *old
	d.Landings = slices.DeleteFunc(slices.Clone(old.Landings), func(l Landing) bool { return l.Branch == o.Landing.Branch })
	d.Landings = append(d.Landings, o.Landing)
	d.Updated = max(x.stamp.Cluster, 1)
	x.t.dependents.put(d.Pull.key(), &d)
	return nil
}
