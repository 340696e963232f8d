package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/presence"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// earlierReleases is how many former releases of a service are searched for what it has lost.
	// More than one covers the deployments during an outage of the forge.
	earlierReleases = 3
	// missingRetry is the interval between attempts while a repository cannot be read.
	missingRetry = time.Minute
)

// Dependent is a service that depends on a pull request which another service would lose.
type Dependent struct {
	Key    service.Key
	Tenant ci.TenantID
	// Of is its pull request with the Depends-On line, and On the one that would be lost.
	Of, On string
	// Unknown is set if a repository could not be read, so the service may be unaffected.
	Unknown bool
}

// need is a pull request that one of a service's own depends on, directly or not.
type need struct {
	of *state.DependentPull
	on state.PullID
}

// needs returns what the pull requests of the reader's repository depend on.
func (r dependencyReader) needs() (list []need) {
	link := cmp.Or(releaseLink(r.v, r.release), repositoryOf(r.release))
	for _, d := range r.graph.Dependents(link) {
		for _, on := range r.graph.Closure(d.Pull)[1:] {
			list = append(list, need{d, on})
		}
	}
	return list
}

// neighbors returns the other services that run in the environment of a key.
func neighbors(v *state.View, k service.Key) []*service.Service {
	return slices.DeleteFunc(v.Services(), func(s *service.Service) bool {
		stable := s.Key == service.Key{Environment: k.Environment, Service: s.Key.Service}
		return !stable || s.Key.Resource() != "" || s.Key == k || s.Removing || s.Current == 0
	})
}

// Dependents returns the services that depend on a pull request which a key runs in a view, and which a release lacks.
// It stops reading repositories at the deadline of ctx.
func (s *Service) Dependents(ctx context.Context, v *state.View, k service.Key, release string) (list []Dependent) {
	from, to := serving(v, k), v.Release(release)
	if k.Sandbox != "" || from == nil || from.Repo == "" || to == nil || to == from {
		return nil
	}
	for _, other := range neighbors(v, k) {
		r := s.dependencyReader(v, other.Key, serving(v, other.Key))
		for _, n := range r.needs() {
			breaks, err := r.loses(ctx, n.on, from, to)
			if breaks {
				breaks, err = r.uses(ctx, n.of)
			}
			if breaks || err != nil {
				list = append(list, Dependent{other.Key, other.Tenant, r.graph.Name(n.of.Pull), r.graph.Name(n.on), err != nil})
			}
		}
	}
	return list
}

func errUnlinked(release *service.Release) error {
	return ci.Errorf(ci.NotFound, "the repository of service %s is no longer linked", release.Service)
}

// uses reports whether the reader's release has a pull request.
func (r dependencyReader) uses(ctx context.Context, d *state.DependentPull) (bool, error) {
	if unlinked(r.v, r.release) {
		return false, errUnlinked(r.release)
	}
	found, err := r.ships(ctx, releaseLink(r.v, r.release), "", d)
	return found >= presence.Partial, err
}

// provided tracks a pull request in the link of a release. It returns nil unless it is merged there and changes that service.
func (r dependencyReader) provided(ctx context.Context, id state.PullID, release *service.Release) (*trackedPull, error) {
	link := releaseLink(r.v, release)
	if link == nil && release != nil && state.PullOf(repositoryOf(release), id.Number) == id {
		return nil, errUnlinked(release)
	}
	if link == nil || state.PullOf(link, id.Number) != id {
		return nil, nil
	}
	pr, err := r.pull(ctx, link, id.Number, r.graph.Head(id))
	if err != nil || pr.MergeCommit == "" {
		return nil, err
	}
	t := r.track(r.graph, link, pr, releaseInputs(pr))
	changes, err := r.changesInputs(ctx, link, pr, t.inputs)
	if err != nil || !changes {
		return nil, err
	}
	return &t, nil
}

// loses reports whether one release has a pull request, and another does not.
func (r dependencyReader) loses(ctx context.Context, id state.PullID, from, to *service.Release) (bool, error) {
	t, err := r.provided(ctx, id, from)
	if t == nil {
		return false, err
	}
	differs, err := t.mayDiffer(ctx, r.commitIn(t.link, to), from.Source.SHA)
	if err != nil || !differs {
		return false, err
	}
	after, err := t.in(ctx, r.commitIn(t.link, to))
	if err != nil || after.Arrived() {
		return false, err
	}
	before, err := t.in(ctx, from.Source.SHA)
	return err == nil && before.Arrived(), err
}

// hasLost reports whether a service lacks a pull request that it ran before. known is set if that is already recorded.
func (r dependencyReader) hasLost(ctx context.Context, k service.Key, id state.PullID, known bool) (bool, error) {
	current := serving(r.v, k)
	if known {
		t, err := r.provided(ctx, id, current)
		if t == nil {
			return true, err
		}
		found, err := t.in(ctx, current.Source.SHA)
		return !found.Arrived(), err
	}
	if current == nil {
		return false, nil
	}
	seen := []string{current.ID}
	for _, d := range r.v.Deployments(k) {
		if d.Phase != service.PhaseSucceeded || slices.Contains(seen, d.Release) || len(seen) > earlierReleases {
			continue
		}
		seen = append(seen, d.Release)
		lost, err := r.loses(ctx, id, r.v.Release(d.Release), current)
		if err != nil || lost {
			return lost, err
		}
	}
	return false, nil
}

// missing returns what the reader's service depends on and its neighbors have lost. An entry that cannot be checked stays as it is recorded.
func (r dependencyReader) missing(ctx context.Context, recorded []service.MissingDependency) (list []service.MissingDependency, failure error) {
	providers := r.providers(recorded)
	for _, n := range r.needs() {
		repository := n.on
		repository.Number = 0
		for _, name := range providers(repository) {
			id := fmt.Sprintf("%d %s/%d#%d %s", n.of.Pull.Number, n.on.Forge, n.on.ForgeID, n.on.Number, name)
			known := slices.ContainsFunc(recorded, func(d service.MissingDependency) bool { return d.ID == id })
			lacks, err := r.hasLost(ctx, service.Key{Environment: r.key.Environment, Service: name}, n.on, known)
			if err == nil && lacks {
				lacks, err = r.uses(ctx, n.of)
			}
			if err != nil {
				lacks = known
				failure = cmp.Or(failure, err)
			}
			if lacks && len(list) < state.MaxMissingDependencies {
				list = append(list, service.MissingDependency{ID: id, Of: r.graph.Name(n.of.Pull), On: r.graph.Name(n.on), Service: name})
			}
		}
	}
	return list, failure
}

// providers returns a function that names the neighbors which are built from a repository.
// It adds the recorded ones, because their removal or unlinking restores nothing.
func (r dependencyReader) providers(recorded []service.MissingDependency) func(repository state.PullID) []string {
	built := map[state.PullID][]string{}
	for _, s := range neighbors(r.v, r.key) {
		for _, d := range r.v.Deployments(s.Key) {
			link := releaseLink(r.v, r.v.Release(d.Release))
			if link != nil {
				built[state.PullOf(link, 0)] = append(built[state.PullOf(link, 0)], s.Key.Service)
				break
			}
		}
	}
	return func(repository state.PullID) []string {
		names := slices.Clone(built[repository])
		for _, d := range recorded {
			names = append(names, d.Service)
		}
		slices.Sort(names)
		return slices.Compact(names)
	}
}

// recordMissing updates the missing dependencies of a service, which announces them to its team.
func (s *Service) recordMissing(ctx context.Context, k service.Key) (again time.Time) {
	v := s.cfg.Store.View()
	release := serving(v, k)
	if release == nil || unlinked(v, release) { // an unlinking restores nothing
		return time.Time{}
	}
	recorded := v.Service(k).MissingDependencies
	missing, err := s.dependencyReader(v, k, release).missing(ctx, recorded)
	if !slices.Equal(missing, recorded) {
		err = cmp.Or(s.propose(ctx, ci.System, &state.RecordMissingDependencies{Key: k, Missing: missing}), err)
	}
	if err != nil { // it can last, so the queue's short backoff would flood the log
		s.cfg.Log.WarnContext(ctx, "cannot update the missing dependencies of a service", "service", k, "error", err)
		return s.cfg.Now().Add(missingRetry)
	}
	return time.Time{}
}

// enqueueMissing checks the services with Depends-On lines: all, or those of the environments in which a release has changed.
func (t *term) enqueueMissing(v *state.View, changed []service.Key, all bool) {
	environments := map[string]bool{}
	for _, k := range changed {
		release := serving(v, k)
		switch {
		case release == nil || k.Sandbox != "":
			delete(t.served, k)
		case t.served[k] != release.ID:
			t.served[k] = release.ID
			environments[k.Environment] = true
		}
	}
	if !all && len(environments) == 0 {
		return
	}
	for _, s := range v.Services() {
		if s.Key.Sandbox != "" || s.Key.Resource() != "" || (!all && !environments[s.Key.Environment]) {
			continue
		}
		link := releaseLink(v, serving(v, s.Key))
		hasLines := link != nil && len(state.GraphOf(v).Dependents(link)) > 0
		if hasLines || len(s.MissingDependencies) > 0 {
			t.queue.AddNow(job{missing: s.Key})
		}
	}
}
