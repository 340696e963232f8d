package provider

import (
	"context"
	"fmt"
	"slices"
	"strings"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// changes are the requests that an apply would send.
type changes []*pb.PlannedChange

// preview asks the server what planned would do after assumed.
func (c *cluster) preview(ctx context.Context, assumed, planned changes) (res *pb.PlanChangesResponse, err error) {
	err = c.retry(ctx, func() error {
		res, err = c.plans.PlanChanges(ctx, &pb.PlanChangesRequest{Assumed: assumed, Changes: planned})
		return err
	})
	return res, err
}

// previewRemoval returns the requests that remove an object, and what else they affect. Its error is why they must not be sent.
func (r *managed[M]) previewRemoval(ctx context.Context, current M) (removal changes, warnings []string, err error) {
	err = r.cluster.retry(ctx, func() error {
		removal, err = r.planRemove(ctx, r.cluster, current)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	res, err := r.cluster.preview(ctx, nil, removal)
	if err != nil {
		return nil, nil, err
	}
	blockers := slices.DeleteFunc(slices.Clone(res.GetEffects()), func(d *pb.Dependent) bool { return d.GetEffect() != "blocks" })
	if len(blockers) > 0 {
		return nil, nil, ci.Errorf(ci.Conflict, "the cluster refuses to delete it because of:\n%s", describeDependents(blockers))
	}
	if len(res.GetPrerequisites()) > 0 {
		warnings = append(warnings, "the apply fails unless it also destroys:\n"+describeDependents(res.GetPrerequisites()))
	}
	isItself := func(d *pb.Dependent) bool { return d.GetKind() == r.name && d.GetEffect() == "ends" }
	others := slices.DeleteFunc(res.GetEffects(), isItself)
	if len(others) > 0 {
		warnings = append(warnings, "destroying it also affects:\n"+describeDependents(others))
	}
	if r.removalWarning != "" {
		warnings = append(warnings, r.removalWarning)
	}
	err = r.checkGates(res)
	if err == nil {
		err = r.checkCombined(ctx, removal)
	}
	if err != nil {
		return nil, nil, err
	}
	return removal, warnings, nil
}

// checkCombined refuses a change that drops a gate after those of the other resources, although each alone keeps it.
// One can narrow a policy, and another can move an environment out of what remains.
func (r *managed[M]) checkCombined(ctx context.Context, planned changes) error {
	if r.gateRemedy == "" {
		return nil
	}
	others := r.cluster.ledger.assume([]reference{allGates}, allGates, assumption{steps: []*changes{&planned}})
	if len(others.steps) == 0 {
		return nil
	}
	res, err := r.cluster.preview(ctx, others.changes(), planned)
	if hasKind(err, ci.Invalid) || hasKind(err, ci.NotFound) || hasKind(err, ci.Conflict) || hasKind(err, ci.Exhausted) {
		return nil // the change has passed its own preview, in the order that the apply will have
	}
	if err != nil {
		return err
	}
	err = r.checkGates(res)
	if err != nil {
		return fmt.Errorf("together with the plan's other changes, %w", err)
	}
	return nil
}

// checkGates refuses a change that drops a gate.
func (r *managed[M]) checkGates(res *pb.PlanChangesResponse) error {
	if len(res.GetDroppedGates()) == 0 {
		return nil
	}
	remedy := "To do that deliberately, first make the change with the CLI"
	if r.gateRemedy != "" {
		remedy += ": " + r.gateRemedy
	}
	return ci.Errorf(ci.Conflict, "it would drop these gates:\n%s\n\n%s.", describeDependents(res.GetDroppedGates()), remedy)
}

func describeDependents(dependents []*pb.Dependent) string {
	var lines []string
	for _, d := range dependents {
		lines = append(lines, fmt.Sprintf("  %s %s: %s", d.GetKind(), d.GetName(), d.GetDetail()))
	}
	return strings.Join(lines, "\n")
}
