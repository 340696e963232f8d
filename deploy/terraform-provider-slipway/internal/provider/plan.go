package provider

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// planning describes a resource to the plan, which fails for whatever the apply would refuse or release. An apply would
// notice that only after it has changed other resources. Only the first two fields are required.
type planning[M any] struct {
	// planWrite returns the requests of create or write. prior is nil for a new object.
	planWrite func(ctx context.Context, c *cluster, m M, prior *M) (changes, error)
	// planRemove returns the requests of remove.
	planRemove func(ctx context.Context, c *cluster, m M) (changes, error)
	// checkResponse returns the error to report for the server's answer to planWrite.
	checkResponse func(m M, res *pb.PlanChangesResponse, err error) error

	// needs returns what must exist for the object, and provides what the object is to others. The same apply may create both.
	needs    func(m M) []reference
	provides func(m M) reference
	// holds returns what the cluster refuses to remove while the object uses it.
	holds func(m M) []reference

	// canonical identifies an object that read has returned, if its ID has several spellings.
	canonical func(m M) string
	// replacedBy lists the immutable attributes besides the identifying ones.
	replacedBy []string
	// renamesInPlace says that write also handles a change of the identifying attributes.
	renamesInPlace bool
	// irreplaceable says why the object must not be destroyed and created again under the same name.
	irreplaceable string
	// removalWarning is shown by a plan that destroys the object.
	removalWarning string
	// gateRemedy names the commands that make the resource's changes.
	gateRemedy string
}

// ModifyPlan checks one resource. Terraform calls it twice for a replacement: the second call has no state, but the
// private state of the first. During the apply, it calls it again for each object that it creates or updates.
func (r *managed[M]) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, res *resource.ModifyPlanResponse) {
	diags := &res.Diagnostics
	state := decode[M](ctx, req.State, diags)
	baseline := loadPrivate[M](ctx, req.Private, baselineKey, diags)
	r.checkCluster(diags, "plan", state)
	if diags.HasError() {
		return
	}
	state = withPrivate(state, baseline)
	switch {
	case req.Plan.Raw.IsNull():
		r.planDestroy(ctx, state, diags)
		return
	case req.State.Raw.IsNull():
		r.planCreate(ctx, req, baseline, diags)
	case r.isReplaced(ctx, req, diags):
		if baseline == nil {
			savePrivate(ctx, res.Private, baselineKey, state, diags)
		}
	case req.Plan.Raw.Equal(req.State.Raw):
		r.checkKept(state, diags)
		return
	default:
		r.checkKept(state, diags)
		r.planUpdate(ctx, req, res, state)
	}
	diags.Append(res.Plan.SetAttribute(ctx, path.Root(clusterAttribute), r.cluster.id)...)
}

func (r *managed[M]) isReplaced(ctx context.Context, req resource.ModifyPlanRequest, diags *diag.Diagnostics) bool {
	return !r.renamesInPlace && changesAny(ctx, req, slices.Concat(r.identity.attributes(), r.replacedBy), diags)
}

func changesAny(ctx context.Context, req resource.ModifyPlanRequest, attributes []string, diags *diag.Diagnostics) bool {
	return slices.ContainsFunc(attributes, func(name string) bool {
		planned := attributeValue(ctx, req.Plan, name, diags)
		return planned == nil || !planned.Equal(attributeValue(ctx, req.State, name, diags))
	})
}

// objectKey identifies an object among those of all resources.
func (r *managed[M]) objectKey(m M) string {
	if r.canonical == nil {
		return r.name + " " + r.identity.format(m)
	}
	return r.name + " " + r.canonical(m)
}

var errKeptAndDestroyed = errors.New("this plan destroys it under one address, and keeps it under another; use a moved block instead of an import")

func errHeld(ref reference) error {
	return fmt.Errorf("this plan destroys %s, which an environment or a scaling group still uses; "+
		"move those to another pool in one apply, and destroy this one in the next", ref)
}

// checkKept refuses a plan that destroys an object that stays in the configuration, or what that object holds.
func (r *managed[M]) checkKept(state M, diags *diag.Diagnostics) {
	if r.cluster.ledger.conflicts(r.objectKey(state), keeps, destroys) {
		r.report(diags, "keep", state, nil, errKeptAndDestroyed)
	}
	if r.holds == nil {
		return
	}
	for _, ref := range r.holds(state) {
		if r.cluster.ledger.conflicts(string(ref), holds, releases) {
			r.report(diags, "plan", state, nil, errHeld(ref))
		}
	}
}

func (r *managed[M]) planDestroy(ctx context.Context, state M, diags *diag.Diagnostics) {
	if r.cluster.ledger.conflicts(r.objectKey(state), destroys, keeps) {
		r.report(diags, "destroy", state, nil, errKeptAndDestroyed)
		return
	}
	r.checkRemoval(ctx, state, diags)
}

// checkRemoval returns the requests that remove an object, and reports why they must not be sent.
func (r *managed[M]) checkRemoval(ctx context.Context, old M, diags *diag.Diagnostics) changes {
	current, err := r.fetch(ctx, old)
	if hasKind(err, ci.NotFound) {
		return nil
	}
	if err == nil && r.provides != nil && r.cluster.ledger.conflicts(string(r.provides(old)), releases, holds) {
		err = errHeld(r.provides(old))
	}
	var removal changes
	var warnings []string
	if err == nil {
		removal, warnings, err = r.previewRemoval(ctx, current)
	}
	r.report(diags, "destroy", old, warnings, err)
	return removal
}

// draft is an object as the configuration has it.
type draft[M any] struct {
	model M
	// unknown lists the attributes that are unknown until the apply. If complete is set, model has stand-ins for all of them.
	unknown  []string
	complete bool
	// identified says that the identifying attributes are known.
	identified bool
}

func (r *managed[M]) draftOf(ctx context.Context, req resource.ModifyPlanRequest, diags *diag.Diagnostics) draft[M] {
	var d draft[M]
	plan := r.withWriteOnly(ctx, req.Plan, req.Config, diags)
	d.unknown, d.complete = r.replaceUnknown(ctx, req.Config, &plan, diags)
	d.identified = !slices.ContainsFunc(r.identity.attributes(), func(name string) bool { return slices.Contains(d.unknown, name) })
	d.model = decode[M](ctx, plan, diags)
	return d
}

// planCreate checks a new object. replaced is the one that it replaces, or nil.
func (r *managed[M]) planCreate(ctx context.Context, req resource.ModifyPlanRequest, replaced *M, diags *diag.Diagnostics) {
	d := r.draftOf(ctx, req, diags)
	if d.identified && !diags.HasError() {
		r.report(diags, "create", d.model, nil, r.checkAbsent(ctx, d.model, replaced))
	}
	var removal changes
	if replaced != nil && !diags.HasError() {
		removal = r.checkRemoval(ctx, *replaced, diags)
	}
	if !diags.HasError() {
		warnings, err := r.checkWrite(ctx, d, nil, removal)
		r.report(diags, "create", d.model, warnings, err)
	}
}

func (r *managed[M]) planUpdate(ctx context.Context, req resource.ModifyPlanRequest, res *resource.ModifyPlanResponse, prior M) {
	diags := &res.Diagnostics
	d := r.draftOf(ctx, req, diags)
	if changesAny(ctx, req, r.identity.attributes(), diags) {
		diags.Append(res.Plan.SetAttribute(ctx, path.Root("id"), types.StringUnknown())...)
		if d.identified && !diags.HasError() {
			r.report(diags, "create", d.model, nil, r.checkAbsent(ctx, d.model, nil))
		}
	}
	if !diags.HasError() {
		warnings, err := r.checkWrite(ctx, d, &prior, nil)
		r.report(diags, "update", d.model, warnings, err)
	}
}

// checkAbsent refuses to create an object that exists. The plan may also destroy that object under another address,
// which Terraform does concurrently, so the apply could end with none.
func (r *managed[M]) checkAbsent(ctx context.Context, m M, replaced *M) error {
	id := r.identity.format(m)
	if r.cluster.ledger.conflicts(r.name+" "+id, creates, creates) {
		return errors.New("another resource of this plan creates the same object")
	}
	existing, err := r.fetch(ctx, m)
	switch {
	case hasKind(err, ci.NotFound), hasKind(err, ci.Invalid): // the preview reports an invalid name at its attribute
		return nil
	case err != nil:
		return err
	case replaced == nil || r.objectKey(*replaced) != r.objectKey(existing):
		return fmt.Errorf("it already exists; to manage it, import it with the ID %q. "+
			"If its address has changed, add a moved block, and if it is tainted, untaint it", id)
	case r.irreplaceable != "":
		return fmt.Errorf("it already exists, and cannot be replaced under the same name, because %s; change it in place", r.irreplaceable)
	}
	return nil
}

// checkWrite previews the requests that store an object, after removal and the planned changes that the object needs.
func (r *managed[M]) checkWrite(ctx context.Context, d draft[M], prior *M, removal changes) (warnings []string, err error) {
	var planned changes
	if d.complete {
		err = r.cluster.retry(ctx, func() error {
			planned, err = r.planWrite(ctx, r.cluster, d.model, prior)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	own := assumption{steps: []*changes{&removal, &planned}, inexact: len(d.unknown) > 0}
	earlier := r.assume(d.model, own)
	if !d.complete {
		return nil, nil
	}
	res, err := r.cluster.preview(ctx, append(earlier.changes(), removal...), planned)
	if r.checkResponse != nil {
		err = r.checkResponse(d.model, res, err)
	}
	if err == nil && d.identified && len(res.GetDroppedGates()) == 0 {
		combined := r.checkCombined(ctx, planned)
		if combined != nil {
			return nil, combined
		}
	}
	exact := !own.inexact && !earlier.inexact
	switch {
	case err == nil && !d.identified:
		return nil, nil
	case err == nil && exact && len(res.GetEffects()) > 0 && len(res.GetDroppedGates()) == 0:
		return []string{"the change also affects:\n" + describeDependents(res.GetEffects())}, nil
	case err == nil:
		return nil, r.checkGates(res)
	case !exact && r.mayBeFromStandIn(d, err):
		return nil, nil // the apply repeats the plan with the real values
	case hasKind(err, ci.NotFound):
		return nil, fmt.Errorf("%w\n\nIf this configuration creates it, refer to its resource, so that Terraform creates it first", err)
	}
	return nil, err
}

func (r *managed[M]) assume(m M, own assumption) assumption {
	var needs []reference
	var provides reference
	if r.needs != nil {
		needs = r.needs(m)
	}
	if r.provides != nil {
		provides = r.provides(m)
	}
	return r.cluster.ledger.assume(needs, provides, own)
}

// mayBeFromStandIn reports whether an error could be gone once the unknown values are known.
func (r *managed[M]) mayBeFromStandIn(d draft[M], err error) bool {
	if hasKind(err, ci.Invalid) {
		return slices.Contains(d.unknown, errorField(err)) || slices.Contains(d.unknown, r.attributeOf(d.model, err))
	}
	return hasKind(err, ci.NotFound) || hasKind(err, ci.Conflict) || hasKind(err, ci.Exhausted)
}
