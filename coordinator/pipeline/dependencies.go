package pipeline

import (
	"context"
	"slices"
	"strconv"

	"github.com/slipway-ci/slipway/coordinator/links"
	gates "github.com/slipway-ci/slipway/coordinator/policy"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// dependencyReader collects the facts for the Depends-On gate of one promotion. policy.EvaluatePromotion decides.
type dependencyReader struct {
	pullHistory
	v       *state.View
	graph   state.Graph
	key     service.Key
	release *service.Release
}

// dependencies returns what the pull requests that a release would newly bring to a key depend on, directly or not.
// It reads nothing from the forge for the release of a push to a repository without Depends-On lines.
func (s *Service) dependencies(ctx context.Context, v *state.View, k service.Key, release string) (facts []gates.Dependency) {
	r := dependencyReader{pullHistory: pullHistory{s}, v: v, graph: state.GraphOf(v), key: k, release: v.Release(release)}
	link := r.linkOf(r.release)
	if link == nil {
		return nil
	}
	early, err := r.aheadOfLink(ctx, link)
	if err != nil {
		return []gates.Dependency{{Of: r.release.Name(), Unknown: unreadable(err)}}
	}
	if early {
		return []gates.Dependency{{Of: r.release.Name(), Unknown: "Slipway has not yet processed the push of its commit"}}
	}
	base := spanOf(v, k, release).base
	for _, d := range r.graph.Dependents(link) {
		ships, err := r.ships(ctx, link, base, d)
		if err != nil {
			return append(facts, gates.Dependency{Of: r.graph.Name(d.Pull), Unknown: unreadable(err)})
		}
		if ships {
			facts = append(facts, r.factsOf(ctx, d)...)
		}
	}
	return facts
}

func unreadable(err error) string { return oneLine(links.Explain("repo", err).Error(), 300) }

// linkOf returns the link that has built a release, or one that has replaced it, or nil.
func (r dependencyReader) linkOf(release *service.Release) *ci.Repo {
	if release == nil || release.Repo == "" {
		return nil
	}
	link := r.v.Repo(release.Repo)
	if link != nil {
		return link
	}
	for _, other := range r.v.Repos() {
		if other.Tenant == release.Tenant && other.URL == release.Source.Repo && r.v.CheckSource(release.Service, other.ID) == nil {
			return other
		}
	}
	return nil
}

// aheadOfLink reports whether a run, such as a manual one, has built a commit before the link processed
// its push. Only that guarantees records for the pull requests in it.
func (r dependencyReader) aheadOfLink(ctx context.Context, link *ci.Repo) (bool, error) {
	source, run := r.release.Source, r.v.Run(r.release.Run)
	head := r.v.Head(link.ID, source.Ref)
	pushed := run == nil || run.Trigger == nil || run.Trigger.Event == ci.OnPush
	if pushed || link.Forge == "" || !head.Open() || head.Pull != nil || head.Commit == source.SHA {
		return false, nil
	}
	return r.contains(ctx, link, source.SHA, head.Commit)
}

// ships reports whether a pull request has changed the service between the commit base and the release.
func (r dependencyReader) ships(ctx context.Context, link *ci.Repo, base string, d *state.DependentPull) (bool, error) {
	if r.builtFrom(link, d.Pull) {
		return true, nil
	}
	head, merge := r.release.Source.SHA, d.MergeCommit
	if merge == "" {
		// The push of a merge can be processed before the end of its pull request.
		var err error
		merge, err = r.mergedBefore(ctx, link, d.Pull.Number, head)
		if err != nil || merge == "" {
			return false, err
		}
	}
	between, err := r.between(ctx, link, base, head, merge)
	for _, l := range d.Landings {
		if err == nil && !between {
			between, err = r.between(ctx, link, base, head, l.Commit)
		}
	}
	if err != nil || !between {
		return false, err
	}
	if link.Dir == "" {
		return true, nil
	}
	return r.changesSources(ctx, link, d.Pull.Number, merge)
}

// builtFrom reports whether the release is a build of a pull request or of its branch, which has no merge commit.
func (r dependencyReader) builtFrom(link *ci.Repo, id state.PullID) bool {
	source := r.release.Source
	if ci.PullNumber(source.Ref) == strconv.Itoa(id.Number) {
		return true
	}
	head := r.graph.Head(id)
	return head != nil && head.Commit == source.SHA && source.Branch != link.DefaultBranch
}

// factsOf returns the facts about all that a pull request depends on.
func (r dependencyReader) factsOf(ctx context.Context, d *state.DependentPull) (facts []gates.Dependency) {
	cycle := r.graph.Cycle(d.Pull, d.On)
	if cycle != "" {
		return []gates.Dependency{{Of: r.graph.Name(d.Pull), Cycle: cycle}}
	}
	for _, id := range r.graph.Closure(d.Pull) {
		for _, on := range r.graph.On(id) {
			fact := gates.Dependency{Of: r.graph.Name(id), Problem: on.Problem}
			if on.Problem == "" {
				fact.On = r.graph.Name(on.Pull)
				err := r.describe(ctx, on.Pull, &fact)
				if err != nil {
					fact.Unknown = unreadable(err)
				}
			}
			facts = append(facts, fact)
		}
	}
	return facts
}

// describe fills in whether a pull request is merged, and which of the services that it changes run it.
func (r dependencyReader) describe(ctx context.Context, id state.PullID, fact *gates.Dependency) error {
	repoLinks := r.graph.Links(id)
	if len(repoLinks) == 0 {
		fact.Problem = "it depends on " + fact.On
		return nil
	}
	pull, err := r.pull(ctx, repoLinks[0], id.Number, r.graph.Head(id))
	fact.Open, fact.Merged = pull.open, pull.mergeCommit != ""
	if err != nil || !fact.Merged {
		return err
	}
	for _, link := range repoLinks {
		changed, err := r.changedService(ctx, link, id.Number, pull.mergeCommit)
		if err != nil {
			return err
		}
		k := service.Key{Environment: r.key.Environment, Service: changed.name}
		if changed.name == "" || (!slices.Contains(changed.pipeline, k.Environment) && r.v.Service(k) == nil) {
			continue
		}
		runs, err := r.runs(ctx, link, k, pull.mergeCommit)
		switch {
		case err != nil:
			return err
		case runs:
			fact.Running = append(fact.Running, k.Service)
		default:
			fact.Missing = append(fact.Missing, k.Service)
		}
	}
	return nil
}

// runs reports whether a key serves a verified release that has a commit, and is not changing to one without it.
// For the promotion's own key it is enough that the new release has the commit.
func (r dependencyReader) runs(ctx context.Context, link *ci.Repo, k service.Key, commit string) (bool, error) {
	releases := []*service.Release{r.release}
	if k != r.key {
		current, s := serving(r.v, k), r.v.Service(k)
		if current == nil || s.Removing {
			return false, nil
		}
		_, verified := r.v.Pipeline(k.Service).Stages[k.Environment].Verification(current.ID)
		if !verified {
			return false, nil
		}
		releases = []*service.Release{current}
		target := r.v.Deployment(k, s.Target)
		if target != nil {
			releases = append(releases, r.v.Release(target.Release))
		}
	}
	for _, release := range releases {
		from := r.linkOf(release)
		if from == nil || state.PullOf(from, 0) != state.PullOf(link, 0) {
			return false, nil
		}
		has, err := r.contains(ctx, link, release.Source.SHA, commit)
		if err != nil || !has {
			return false, err
		}
	}
	return true, nil
}

// enqueueDependents adds the promotions that wait for a dependency in the environment of a changed service.
func (t *term) enqueueDependents(v *state.View, changed []service.Key) {
	for _, p := range v.OpenPromotions() {
		waits := slices.ContainsFunc(p.Decision.Verdict.Conditions, func(c policy.Condition) bool { return c.Gate == policy.GateDependency })
		if waits && slices.ContainsFunc(changed, func(k service.Key) bool { return k.Environment == p.Key.Environment }) {
			t.queue.AddNow(job{key: p.Key})
		}
	}
}
