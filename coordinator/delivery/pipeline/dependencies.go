package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	gates "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/delivery/presence"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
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

func (s *Service) dependencyReader(v *state.View, k service.Key, release *service.Release) dependencyReader {
	return dependencyReader{pullHistory: pullHistory{s}, v: v, graph: state.GraphOf(v), key: k, release: release}
}

// dependencies returns what the pull requests that a release would newly bring to a key depend on, directly or not.
// It reads nothing from the forge for the release of a push to a repository without Depends-On lines.
func (s *Service) dependencies(ctx context.Context, v *state.View, k service.Key, release string) (facts []gates.Dependency) {
	r := s.dependencyReader(v, k, v.Release(release))
	sp := spanOf(v, k, release)
	if sp.base == sp.head {
		return nil
	}
	link := releaseLink(v, r.release)
	why := r.recordsIncomplete(ctx, link)
	if why != "" {
		facts = append(facts, gates.Dependency{Of: r.release.Name(), Unknown: why})
	}
	if link == nil {
		return facts
	}
	for _, d := range r.graph.Dependents(link) {
		found, err := r.ships(ctx, link, sp.base, d)
		switch {
		case err != nil && onlyWarnings(d):
		case err != nil:
			if !slices.ContainsFunc(facts, func(other gates.Dependency) bool { return other.Unknown != "" && !other.MayNotShip }) {
				facts = append(facts, gates.Dependency{Of: r.graph.Name(d.Pull), Unknown: unreadable(err)})
			}
			if reconcile.Temporary(err) { // the other pull requests would each wait for the same outage
				return facts
			}
		case found >= presence.Similar:
			for _, fact := range r.factsOf(ctx, d) {
				fact.MayNotShip = found == presence.Similar
				facts = append(facts, fact)
			}
		}
	}
	return facts
}

// onlyWarnings reports whether a record can close no gate.
func onlyWarnings(d *state.DependentPull) bool {
	return !slices.ContainsFunc(d.On, func(on state.Dependency) bool { return !on.Warning })
}

// hostedKey matches the ci.LinkKey of a repository on a forge.
var hostedKey = regexp.MustCompile(`^([^/]+)#([0-9]+)`)

// repositoryOf returns the forge and the ID of a release's repository, also after an unlinking. They are zero for plain git.
func repositoryOf(release *service.Release) *ci.Repo {
	m := hostedKey.FindStringSubmatch(string(release.Link))
	if m == nil {
		return &ci.Repo{}
	}
	id, _ := strconv.ParseInt(m[2], 10, 64) // the key was formatted from one
	return &ci.Repo{Forge: m[1], ForgeID: id}
}

// recordsIncomplete says why the release may have pull requests that the state does not know, or returns "". link may be nil.
func (r dependencyReader) recordsIncomplete(ctx context.Context, link *ci.Repo) string {
	if link == nil {
		plainGit := r.release.Link != "" && repositoryOf(r.release).Forge == ""
		if plainGit {
			return ""
		}
		return "its repository is no longer linked"
	}
	if link.MergesError != "" {
		return "Slipway cannot list the merged pull requests: " + oneLine(link.MergesError, 300)
	}
	early, err := r.aheadOfLink(ctx, link)
	switch {
	case err != nil:
		return unreadable(err)
	case early:
		return "Slipway has not yet processed the push of its commit"
	}
	return ""
}

func unreadable(err error) string { return oneLine(links.Explain("repo", err).Error(), 300) }

// releaseLink returns the link that has built a release, or one that has replaced it, or nil. Plain git
// does not replace a link to a forge, because it cannot read that one's pull requests.
func releaseLink(v *state.View, release *service.Release) *ci.Repo {
	if release == nil || release.Repo == "" {
		return nil
	}
	link := v.Repo(release.Repo)
	if link != nil {
		return link
	}
	for _, other := range v.ReposOf(release.Tenant) {
		plain := ci.Repo{URL: other.URL, Dir: other.Dir}
		sameURL := release.Link == "" && other.URL == release.Source.Repo && v.CheckSource(release.Service, other.ID) == nil
		if sameURL || release.Link == other.Key() || release.Link == plain.Key() {
			return other
		}
	}
	return nil
}

func unlinked(v *state.View, release *service.Release) bool {
	return release.Repo != "" && releaseLink(v, release) == nil
}

// commitIn returns the commit of a release if it is from a link's repository, or "".
func (r dependencyReader) commitIn(link *ci.Repo, release *service.Release) string {
	from := releaseLink(r.v, release)
	if from == nil || state.PullOf(from, 0) != state.PullOf(link, 0) {
		return ""
	}
	return release.Source.SHA
}

// pullURL returns the page of a pull request, or "".
func (r dependencyReader) pullURL(id state.PullID) string {
	repoLinks, f := r.graph.Links(id), r.v.Forge(id.Forge)
	switch {
	case len(repoLinks) == 0 || repoLinks[0].WebURL == "" || f == nil:
		return ""
	case forge.Kind(f.Kind) == forge.Gitea:
		return fmt.Sprint(repoLinks[0].WebURL, "/pulls/", id.Number)
	}
	return fmt.Sprint(repoLinks[0].WebURL, "/pull/", id.Number)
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

// ships returns how much of a pull request the release has. It is Absent unless that is more than the commit base, which may be empty, has.
func (r dependencyReader) ships(ctx context.Context, link *ci.Repo, base string, d *state.DependentPull) (presence.State, error) {
	if r.builtFrom(link, d.Pull) {
		return presence.Present, nil
	}
	head := r.release.Source.SHA
	// An open one is read again for each release: the push of a merge can be processed before the end of its pull request.
	occasion := cmp.Or(d.MergeCommit, head)
	if d.Closed {
		occasion = fmt.Sprint(d.Updated)
	}
	pr, err := r.readPull(ctx, link, d.Pull.Number, occasion)
	if err != nil {
		return presence.Absent, err
	}
	// The default branch has the changes of a pull request from it, and gets nothing from its merge.
	if !pr.Fork && pr.HeadBranch == link.DefaultBranch && r.release.Source.Branch == link.DefaultBranch {
		return presence.Absent, nil
	}
	pr.MergeCommit = cmp.Or(pr.MergeCommit, d.MergeCommit)
	t := r.track(r.graph, link, pr, inputs{})
	relevant, err := t.mayDiffer(ctx, base, head)
	if err == nil && relevant && link.Dir != "" {
		t.inputs.commit = head
		relevant, err = r.changesInputs(ctx, link, pr, t.inputs)
	}
	if err != nil || !relevant {
		return presence.Absent, err
	}
	before, err := t.in(ctx, base)
	if err != nil || before.Arrived() {
		return presence.Absent, err
	}
	after, err := t.in(ctx, head)
	if err != nil || after <= before {
		return presence.Absent, err
	}
	// A pull request that is stacked on another also has that one's commits, which may ship alone.
	stacked := slices.ContainsFunc(d.On, func(on state.Dependency) bool { return on.Pull == state.PullOf(link, on.Pull.Number) })
	if after == presence.Partial && stacked && pr.MergeCommit == "" {
		return presence.Similar, nil
	}
	return after, nil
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
			fact := gates.Dependency{Of: r.graph.Name(id), OfURL: r.pullURL(id), Problem: on.Problem, Warning: on.Warning}
			if len(r.graph.Links(id)) == 0 {
				fact.Through = r.graph.Name(d.Pull)
			}
			if on.Problem == "" {
				fact.On = r.graph.Name(on.Pull)
				fact.OnURL = r.pullURL(on.Pull)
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
		fact.Unknown = "it depends on " + fact.On
		return nil
	}
	pr, err := r.pull(ctx, repoLinks[0], id.Number, r.graph.Head(id))
	fact.Open, fact.Merged = pr.Open, pr.MergeCommit != ""
	if err != nil || !fact.Merged {
		return err
	}
	for _, link := range repoLinks {
		changed, err := r.changedService(ctx, link, pr)
		if err != nil {
			return err
		}
		k := service.Key{Environment: r.key.Environment, Service: changed.name}
		if changed.name == "" || (!slices.Contains(changed.pipeline, k.Environment) && r.v.Service(k) == nil) {
			continue
		}
		err = r.describeService(ctx, r.track(r.graph, link, pr, releaseInputs(pr)), k, fact)
		if err != nil {
			return err
		}
	}
	if len(fact.Missing) > 0 {
		return nil
	}
	return r.describeUnlinked(ctx, repoLinks, pr, fact)
}

// describeService adds whether one service runs a pull request.
func (r dependencyReader) describeService(ctx context.Context, t trackedPull, k service.Key, fact *gates.Dependency) error {
	if state.CheckNotRetired(r.v, t.link.Tenant, k.Service) != nil {
		fact.Missing = append(fact.Missing, k.Service)
		fact.Retired = append(fact.Retired, k.Service)
		return nil
	}
	found, err := r.runs(ctx, t, k)
	if err != nil {
		return err
	}
	if found == presence.Edited {
		fact.Doubt = "later commits of " + k.Service + " have altered its changes"
	}
	if found.Arrived() {
		fact.Running = append(fact.Running, k.Service)
		return nil
	}
	fact.Missing = append(fact.Missing, k.Service)
	if found == presence.Reverted || found == presence.Partial {
		fact.Reverted = append(fact.Reverted, k.Service)
		return nil
	}
	releases := r.v.Releases(k.Service)
	newest := slices.IndexFunc(releases, func(release *service.Release) bool { return release.Trust == ci.TrustProtected })
	if newest >= 0 {
		found, err = t.in(ctx, r.commitIn(t.link, releases[newest]))
	}
	if found == presence.Absent {
		fact.Unreleased = append(fact.Unreleased, k.Service)
	} else if newest >= 0 && !r.reaches(releases[newest], k) {
		fact.Unreachable = append(fact.Unreachable, k.Service)
	}
	return err
}

// reaches reports whether a release can still get to a key: it is deployed there by hand, or no stage before it has been removed.
func (r dependencyReader) reaches(release *service.Release, k service.Key) bool {
	if !slices.Contains(release.File.Pipeline, k.Environment) {
		s := r.v.Service(k)
		return s != nil && !s.Removing
	}
	for stage := k.Environment; stage != ""; stage = preceding(&release.File, stage) {
		if r.v.Environment(stage) == nil {
			return false
		}
	}
	return true
}

// describeUnlinked adds the services whose directory has lost its link while other directories of the repository have one.
func (r dependencyReader) describeUnlinked(ctx context.Context, repoLinks []*ci.Repo, pr forge.PullRequest, fact *gates.Dependency) error {
	for _, s := range neighbors(r.v, r.key) {
		source := r.v.SourceOf(s.Key.Service)
		if source == nil || source.URL != repoLinks[0].URL || slices.ContainsFunc(repoLinks, source.Matches) {
			continue
		}
		changed, err := r.pullChanges(ctx, repoLinks[0], pr)
		if err != nil {
			return err
		}
		if changed.Incomplete || slices.ContainsFunc(changed.Paths, func(file string) bool { return inDirectory(file, source.Dir) }) {
			fact.Unknown = fact.On + " changes " + s.Key.Service + ", whose directory is no longer linked"
			return nil
		}
		fact.Doubt = "it may change the sources of a service whose directory is no longer linked"
	}
	return nil
}

// runs returns how much of a pull request the verified release of a key has, and any release that is replacing it.
// For the promotion's own key, only the new release counts.
func (r dependencyReader) runs(ctx context.Context, t trackedPull, k service.Key) (presence.State, error) {
	releases := []*service.Release{r.release}
	if k != r.key {
		current, s := serving(r.v, k), r.v.Service(k)
		if current == nil || s.Removing {
			return presence.Absent, nil
		}
		_, verified := r.v.Pipeline(k.Service).Stages[k.Environment].Verification(current.ID)
		if !verified {
			return presence.Absent, nil
		}
		releases = []*service.Release{current}
		target := r.v.Deployment(k, s.Target)
		if target != nil {
			releases = append(releases, r.v.Release(target.Release))
		}
	}
	least := presence.Present
	for _, release := range releases {
		found, err := t.in(ctx, r.commitIn(t.link, release))
		if err != nil {
			return presence.Absent, err
		}
		least = min(least, found)
	}
	return least, nil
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
