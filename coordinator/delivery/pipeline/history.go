package pipeline

import (
	"cmp"
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// A release's number says when it was built, not how new its code is. This file compares releases by their commits.

// lacking is the answer to whether one commit contains another. The zero value means that it does.
type lacking struct {
	missing bool
	// problem says why the answer is unknown. It is temporary if another attempt may succeed.
	problem   string
	temporary bool
}

func (l lacking) any() bool { return l != lacking{} }

// lacks asks a link's forge what head lacks of another commit's history.
func (s *Service) lacks(ctx context.Context, link ci.RepoID, head, other string) lacking {
	if head == other {
		return lacking{}
	}
	c := s.cached(span{repo: link, base: "without " + head, head: other}, func() (changes, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), historyTimeout)
		defer cancel()
		repo, client, err := s.openLink(ctx, link)
		if err != nil {
			return changes{}, err
		}
		log, err := client.Log(ctx, repo.Name, head, other)
		return changes{moreRemoved: log.Incomplete || len(log.Commits) > 0}, err
	})
	return lacking{missing: c.moreRemoved, problem: c.problem, temporary: c.temporary}
}

// placeInHistory sets Lacks and Outdated of a new protected release. A commit that the forge no longer has counts as lacking.
func (s *Service) placeInHistory(ctx context.Context, r *service.Release) error {
	v := s.cfg.Store.View()
	if !hasHistory(r) || v.Release(r.ID) != nil {
		return nil
	}
	var contained []*service.Release
	for _, earlier := range v.Releases(r.File.Service) {
		implied := slices.ContainsFunc(contained, func(c *service.Release) bool { return !lacksRelease(c, earlier.Number) })
		if implied || !hasHistory(earlier) || earlier.Tenant != r.Tenant {
			continue
		}
		missing := s.lacks(ctx, r.Repo, r.Source.SHA, earlier.Source.SHA)
		if !missing.any() {
			contained = append(contained, earlier)
			continue
		}
		r.Lacks = append(r.Lacks, earlier.Number)
		if !missing.temporary && !r.Outdated {
			missing = s.lacks(ctx, r.Repo, earlier.Source.SHA, r.Source.SHA)
			r.Outdated = !missing.any()
		}
		if missing.temporary {
			return ci.Errorf(ci.Unavailable, "cannot compare the commit with that of %s: %s", earlier.Name(), missing.problem)
		}
	}
	if len(r.Lacks) == 0 || r.Outdated {
		return nil
	}
	var err error
	r.Outdated, err = s.leftRef(ctx, r)
	return err
}

// leftRef reports whether a release's ref no longer contains its commit, as after a force push. It returns only temporary errors.
func (s *Service) leftRef(ctx context.Context, r *service.Release) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	var tip forge.Commit
	repo, client, err := s.openLink(ctx, r.Repo)
	if err == nil {
		tip, err = client.Commit(ctx, repo.Name, r.Source.Ref)
	}
	err = links.Explain("repo", err)
	if reconcile.Temporary(err) {
		return false, err
	}
	if err == nil {
		missing := s.lacks(ctx, r.Repo, tip.SHA, r.Source.SHA)
		if missing.temporary {
			return false, ci.Errorf(ci.Unavailable, "cannot compare the commit with %s: %s", r.Source.Ref, missing.problem)
		}
		return missing.any(), nil
	}
	return true, nil
}

func hasHistory(r *service.Release) bool {
	return r.Trust == ci.TrustProtected && r.Repo != ""
}

func lacksRelease(r *service.Release, earlier int) bool { return slices.Contains(r.Lacks, earlier) }

// yields reports whether a release, which may be nil, must not take the place of an earlier one, because it lacks commits of that one.
// New code of the default branch yields to nothing: it is still the newest after a force push, or a patch on another branch.
func yields(v *state.View, r *service.Release, earlier int) bool {
	return r != nil && lacksRelease(r, earlier) && (r.Outdated || RefOf(v, r) != "")
}

// newestOf returns the release with the newest code, or nil. The list has the highest number first.
func newestOf(v *state.View, k service.Key, list []*service.Release) (newest *service.Release) {
	current := serving(v, k)
	for _, r := range slices.Backward(list) {
		// Once a user has moved the environment to another branch, the later releases of that branch are its newest.
		continues := current != nil && r.Number > current.Number && !lacksRelease(r, current.Number) && !r.Outdated
		if newest == nil || !yields(v, r, newest.Number) || (continues && lacksRelease(current, newest.Number)) {
			newest = r
		}
	}
	return newest
}

// RefOf returns the ref of a linked repository that a release was built from. It returns "" for the default branch.
func RefOf(v *state.View, r *service.Release) string {
	link := releaseLink(v, r)
	if r == nil || r.Repo == "" || (link != nil && onDefaultBranch(v, link.ID, r.Source)) {
		return ""
	}
	return r.Source.Ref
}

// withRef returns a text such as "r3 (refs/tags/v1)", or only the name for the default branch.
func withRef(v *state.View, p *promotion.Promotion) string {
	r := v.Release(p.Release)
	if r == nil {
		return p.ReleaseName()
	}
	ref := RefOf(v, r)
	if ref == "" {
		return r.Name()
	}
	return r.Name() + " (" + oneLine(ref, 100) + ")"
}

// lastWithCommit returns the latest release of a linked repository that has rolled out at a key, or nil.
// Before the handover of a renamed service, it is that of the former name, which next would replace.
// For a release of jobs, it is one of the same workflow file.
func lastWithCommit(v *state.View, k service.Key, next *service.Release) *service.Release {
	k.Service = cmp.Or(formerName(v, k, next), k.Service)
	for _, d := range v.Deployments(k) {
		r := v.Release(d.Release)
		if d.Phase == service.PhaseSucceeded && r.Repo != "" && jobWorkflow(r) == jobWorkflow(next) {
			return r
		}
	}
	return nil
}

// closes reports whether a verdict has a closed gate of a kind.
func closes(verdict policy.Verdict, gate policy.Gate) bool {
	return slices.ContainsFunc(verdict.Unmet(), func(c policy.Condition) bool { return c.Gate == gate })
}
