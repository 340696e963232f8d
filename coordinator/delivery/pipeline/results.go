package pipeline

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

// ResultState says how a release has fared in an environment.
type ResultState string

// The states of a Result.
const (
	ResultDeploying  ResultState = "deploying"
	ResultVerifying  ResultState = "verifying"
	ResultPassed     ResultState = "passed"
	ResultDeployed   ResultState = "deployed" // but not verified
	ResultFailed     ResultState = "failed"
	ResultRolledBack ResultState = "rolled_back"
)

// Result is how a release has last fared in an environment.
type Result struct {
	Environment string
	State       ResultState
	// Reason explains a bad result.
	Reason string
	// Promotion is the ID of the promotion that led to the result. It may have been pruned.
	Promotion string
	// neverServed means that only rollouts have failed, which the environment can have caused.
	neverServed bool
}

// Bad reports whether the release has failed or was rolled back.
func (r Result) Bad() bool { return r.State == ResultFailed || r.State == ResultRolledBack }

// Failure returns a text such as "was rolled back in beta", or "" unless the result is bad.
func (r Result) Failure() string {
	switch r.State {
	case ResultFailed:
		return "failed in " + r.Environment
	case ResultRolledBack:
		return "was rolled back in " + r.Environment
	default:
		return ""
	}
}

// ResultsIn returns the result of each release that a key's retained deployments have had, by release ID.
// A later success of a release replaces its failure.
func ResultsIn(v *state.View, k service.Key) map[string]Result {
	results, stage := map[string]Result{}, v.Pipeline(k.Service).Stages[k.Environment]
	set := func(release string, s ResultState, reason, id string) {
		results[release] = Result{Environment: k.Environment, State: s, Reason: reason, Promotion: id}
	}
	good := func(release, id string) {
		if set(release, ResultDeployed, "", id); k.Sandbox == "" && stage.Proven(release) {
			set(release, ResultPassed, "", id)
		}
	}
	undo := func(release string, by *service.Deployment) {
		if before := results[release]; before.Bad() {
			set(release, ResultRolledBack, before.Reason, before.Promotion)
		} else {
			set(release, ResultRolledBack, strings.TrimSuffix("rolled back by "+by.By.Name+": "+by.Note, ": "), by.ID)
		}
	}
	for _, verified := range stage.Verified {
		if k.Sandbox == "" {
			good(verified.Release, "")
		}
	}
	served, canceled := "", &service.Deployment{}
	for _, d := range slices.Backward(v.Deployments(k)) {
		before, known := results[d.Release]
		p := cmp.Or(v.Promotion(d.ID), &promotion.Promotion{})
		switch {
		case d.Kind == service.KindRestart:
			continue
		case d.Phase == service.PhaseCanceled:
			canceled = d
			continue
		case d.Phase == service.PhaseFailed:
			// A release is not at fault if it has already run here, or if its rollout only waited.
			if (!known || before.Bad()) && !d.Stalled() {
				results[d.Release] = Result{
					Environment: k.Environment, State: ResultFailed, Reason: d.Reason, Promotion: d.ID, neverServed: !known || before.neverServed,
				}
			}
			continue
		case d.Kind == service.KindRollback && d.Phase != service.PhaseSucceeded:
			continue
		case d.Phase != service.PhaseSucceeded:
			set(d.Release, ResultDeploying, "", d.ID)
			continue
		case d.Verification == service.VerificationFailed:
			set(d.Release, ResultFailed, strings.TrimSuffix("verification failed: "+p.Failure, ": "), d.ID)
		case p.State.Active() && p.Decision.Verify != nil && d.Kind != service.KindRollback:
			set(d.Release, ResultVerifying, "", d.ID)
		case d.Reverification == service.VerificationFailed:
			set(d.Release, ResultDeployed, "", d.ID)
		case d.Kind == service.KindRollback:
			good(d.Release, before.Promotion)
		default:
			good(d.Release, d.ID)
		}
		if d.Kind == service.KindRollback && strings.Contains(canceled.Reason, d.ID) && canceled.Release != d.Release {
			undo(canceled.Release, d) // the rollback has interrupted its rollout
		}
		if d.Kind == service.KindRollback && served != "" && served != d.Release {
			undo(served, d)
		}
		served = d.Release
	}
	return results
}

// Results holds the results of a service's releases by release ID, without those of sandboxes.
type Results map[string][]Result

// ResultsOf returns the results of a service, for each release in the order of its pipeline.
func ResultsOf(v *state.View, name string) Results {
	order := slices.Clone(Order(v, name))
	for _, e := range v.Environments() {
		if !slices.Contains(order, e.Name) {
			order = append(order, e.Name)
		}
	}
	all := Results{}
	for _, environment := range order {
		for release, result := range ResultsIn(v, service.Key{Environment: environment, Service: name}) {
			all[release] = append(all[release], result)
		}
	}
	return all
}

// Failure says where a release has failed or was rolled back, or returns "".
func (all Results) Failure(release string) string {
	var list []string
	for _, result := range all[release] {
		if result.Bad() {
			list = append(list, result.Failure())
		}
	}
	return strings.Join(list, " and ")
}

// rejected reports whether a release has served somewhere, and then failed its verification or was rolled back.
func (all Results) rejected(release string) bool {
	return slices.ContainsFunc(all[release], func(r Result) bool { return r.Bad() && !r.neverServed })
}

// Next returns the release to recommend for a key, or nil: the newest that is ready for it, unless that one
// has reached it, is on its way, is blocked or deleted, or has failed in any environment.
func (all Results) Next(v *state.View, k service.Key) *service.Release {
	r := Newest(v, k)
	if r == nil || v.Environment(k.Environment) == nil || !slices.Contains(Order(v, k.Service), k.Environment) ||
		all.Failure(r.ID) != "" || v.BlockOf(r) != nil || r.Deleted != nil {
		return nil
	}
	if current := serving(v, k); current != nil && current.Number >= r.Number {
		return nil
	}
	unready := func(from string) bool { return !ready(v, k, r, from) }
	underWay := func(p *promotion.Promotion) bool {
		return !p.State.Final() && p.ReleaseNumber >= r.Number && !yields(v, v.Release(p.Release), r.Number)
	}
	if slices.ContainsFunc(upstream(v, k, r), unready) || slices.ContainsFunc(v.Promotions(k), underWay) {
		return nil
	}
	return r
}
