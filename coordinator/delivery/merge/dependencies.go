package merge

import (
	"context"
	"errors"
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/dependson"
	evaluate "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// dependencies returns the conditions of a pull request's Depends-On lines. It reads the
// description that the forge has just returned, because the record may not have an edit yet.
func (w *pull) dependencies(ctx context.Context, pr forge.PullRequest) ([]policy.Condition, error) {
	v := w.view()
	on := dependson.Parse(v.Repos(), w.link, pr.Body)
	if len(on) == 0 {
		return nil, nil
	}
	graph, id := state.GraphOf(v), state.PullOf(w.link, pr.Number)
	cycle := graph.Cycle(id, on)
	if cycle != "" {
		return evaluate.EvaluateDependencies([]evaluate.Dependency{{Of: graph.Name(id), Cycle: cycle}}), nil
	}
	var facts []evaluate.Dependency
	for _, d := range on {
		fact := evaluate.Dependency{Of: graph.Name(id), Problem: d.Problem, Warning: d.Warning}
		if d.Problem == "" {
			other, err := w.readDependency(ctx, graph, d.Pull)
			if reconcile.Temporary(err) {
				return nil, err
			}
			if err != nil {
				fact.Unknown = ci.Cut(err.Error(), 300)
			}
			fact.On, fact.Open, fact.Merged = graph.Name(d.Pull), other.Open, other.Merged
			fact.OnURL = ci.Cut(other.WebURL, 1000)
		}
		facts = append(facts, fact)
	}
	return evaluate.EvaluateDependencies(facts), nil
}

func (w *pull) readDependency(ctx context.Context, graph state.Graph, id state.PullID) (forge.PullRequest, error) {
	link := graph.Links(id)[0] // Parse has found it in the same view
	client, err := w.cfg.Links.Client(ctx, link)
	if err != nil {
		return forge.PullRequest{}, err
	}
	pulls, ok := client.(forge.Hosted)
	if !ok {
		return forge.PullRequest{}, ci.Errorf(ci.Unsupported, "the forge of %s has no pull requests", link.Name)
	}
	pr, err := pulls.PullRequest(ctx, link.Name, id.Number)
	if errors.Is(err, forge.ErrNotFound) { // it does not exist, unless Slipway has lost access to the repository
		_, err = client.Repository(ctx, link.Name)
	}
	return pr, err
}

// dependencyEvents changes whenever the conditions of a pull request's dependencies may have.
func dependencyEvents(graph state.Graph, d *state.DependentPull) string {
	parts := []any{d.On, graph.Cycle(d.Pull, d.On)}
	for _, on := range d.On {
		parts = append(parts, graph.Head(on.Pull).Open())
	}
	return fmt.Sprintln(parts...)
}
