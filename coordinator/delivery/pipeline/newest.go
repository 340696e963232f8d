package pipeline

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// This file chooses the release of a request that names none.

// Newest returns the newest release that is verified in the environments before a key.
// Without one it returns the newest release, whose gates then say what is missing.
// A deleted release counts: otherwise promoting an older one would lift a hold.
func Newest(v *state.View, k service.Key) *service.Release {
	var candidates, others []*service.Release
	for _, r := range v.Releases(k.Service) {
		built := inPipeline(v, r)
		from := upstream(v, k, r)
		verified := len(from) > 0 && !slices.ContainsFunc(from, func(name string) bool { return !ready(v, k, r, name) })
		if verified || built && len(from) == 0 {
			candidates = append(candidates, r)
		} else if built {
			others = append(others, r)
		}
	}
	return cmp.Or(newestOf(v, k, candidates), newestOf(v, k, others))
}

// inPipeline reports whether a release follows the pipeline. Once a release workflow
// builds the service, other releases must be named or have run somewhere.
func inPipeline(v *state.View, r *service.Release) bool {
	built := v.Pipeline(r.Service).Built
	if len(built) == 0 {
		return ci.PullNumber(r.Source.Ref) == ""
	}
	return slices.Contains(built, r.ID)
}

// checkDefault refuses a request that names no release if it may not mean r, the default. That is so if the environment has rolled r back.
// There are three weaker signs: r has failed, a newer release exists, and break-glass bypasses the gate that selects r.
// Each is common alone, so it takes two.
func checkDefault(v *state.View, req Request, r *service.Release) error {
	failure := ResultsOf(v, r.Service).Failure(r.ID)
	releases := v.Releases(r.Service)
	i := slices.IndexFunc(releases, func(other *service.Release) bool {
		mayBeMeant := failure != "" || !yields(v, other, r.Number) // a patch of an earlier release can be the fix
		return other.Number > r.Number && mayBeMeant && inPipeline(v, other) && other.Deleted == nil && v.BlockOf(other) == nil
	})
	hasNewer := i >= 0
	undone := ResultsIn(v, req.Key)[r.ID].State == ResultRolledBack
	if !hasNewer && !req.BreakGlass && !undone {
		return nil
	}
	var doubts []string
	if failure != "" {
		doubts = append(doubts, r.Name()+" "+failure)
	}
	if hasNewer && yields(v, releases[i], r.Number) {
		doubts = append(doubts, releases[i].Name()+" was built later")
	} else if hasNewer {
		newer := releases[i]
		doubts = append(doubts, "the newer "+newer.Name()+" is not verified in "+strings.Join(upstream(v, req.Key, newer), " and "))
	}
	if failure == "" && (!hasNewer || !req.BreakGlass) {
		return nil
	}
	return ci.FieldErrorf(ci.Conflict, "release", "the default release for %s is %s, but %s; name the release with `slipway promote %s --release RELEASE`",
		req.Key.Environment, r.Name(), strings.Join(doubts, ", and "), req.Key.Environment)
}
