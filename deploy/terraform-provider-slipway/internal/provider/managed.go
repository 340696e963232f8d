package provider

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-framework/types/basetypes"

	"github.com/slipway-ci/slipway/shared/ci"
)

// clusterAttribute binds a resource to its cluster. Unlike the private state, an attribute also binds a saved plan to create it.
const clusterAttribute = "cluster_id"

// managed implements a resource whose model is the struct M. Fields with the tag tfsdk:"-" are kept in the private
// state. The functions must be idempotent, because they are repeated after the loss of a leader.
type managed[M any] struct {
	name        string // without the provider's prefix
	description string
	// attributes has all attributes but id and cluster_id.
	attributes map[string]schema.Attribute
	identity   identity
	// exampleID appears in the reference, and in the error for an invalid import ID.
	exampleID string
	// fields maps the fields of the server's errors to attributes with another name.
	fields map[string]string

	// read returns the object that key identifies, with key's identifying attributes. The kind of its error is
	// ci.NotFound only if the object does not exist.
	read func(ctx context.Context, c *cluster, key M) (M, error)
	// create is set if the API has a call that refuses to overwrite an object. Otherwise write creates it.
	create func(ctx context.Context, c *cluster, m *M) (warnings []string, err error)
	// write stores m, and sets the private fields that read needs. prior is the zero M for a new object.
	write func(ctx context.Context, c *cluster, m *M, prior M) (warnings []string, err error)
	// remove deletes an object that read has returned.
	remove func(ctx context.Context, c *cluster, m M) (warnings []string, err error)

	planning[M]

	cluster *cluster
}

func (r *managed[M]) Metadata(_ context.Context, _ resource.MetadataRequest, res *resource.MetadataResponse) {
	res.TypeName = providerName + "_" + r.name
}

func (r *managed[M]) Schema(_ context.Context, _ resource.SchemaRequest, res *resource.SchemaResponse) {
	attributes := maps.Clone(r.attributes)
	attributes["id"] = computedString("The ID for an import, such as `" + r.exampleID + "`.")
	attributes[clusterAttribute] = computedString("The ID of the cluster that has the object.")
	res.Schema = schema.Schema{MarkdownDescription: r.description, Attributes: attributes}
}

func (r *managed[M]) Configure(_ context.Context, req resource.ConfigureRequest, _ *resource.ConfigureResponse) {
	r.cluster, _ = req.ProviderData.(*cluster) // nil during validation
}

func (r *managed[M]) Create(ctx context.Context, req resource.CreateRequest, res *resource.CreateResponse) {
	m := decode[M](ctx, r.withWriteOnly(ctx, req.Plan, req.Config, &res.Diagnostics), &res.Diagnostics)
	if res.Diagnostics.HasError() {
		return
	}
	// A failure saves no state. Terraform would mark the object as tainted, and destroy it in the next apply.
	warnings, err := r.createObject(ctx, &m)
	r.report(&res.Diagnostics, "create", m, warnings, err)
	if err == nil {
		r.saveWritten(ctx, m, &res.State, res.Private, &res.Diagnostics)
	}
}

func (r *managed[M]) createObject(ctx context.Context, m *M) ([]string, error) {
	if r.create != nil {
		return r.change(ctx, func() ([]string, error) { return r.create(ctx, r.cluster, m) })
	}
	_, err := r.fetch(ctx, *m)
	if err == nil {
		return nil, fmt.Errorf("it already exists; to manage it, import it with the ID %q", r.identity.format(*m))
	}
	if !hasKind(err, ci.NotFound) {
		return nil, err
	}
	var none M
	return r.change(ctx, func() ([]string, error) { return r.write(ctx, r.cluster, m, none) })
}

func (r *managed[M]) Read(ctx context.Context, req resource.ReadRequest, res *resource.ReadResponse) {
	state := decode[M](ctx, req.State, &res.Diagnostics)
	baseline := loadPrivate[M](ctx, req.Private, baselineKey, &res.Diagnostics)
	r.checkCluster(&res.Diagnostics, "read", state)
	if res.Diagnostics.HasError() {
		return
	}
	current, err := r.fetch(ctx, withPrivate(state, baseline))
	if hasKind(err, ci.NotFound) {
		res.State.RemoveResource(ctx)
		return
	}
	if err != nil {
		r.report(&res.Diagnostics, "read", state, nil, err)
		return
	}
	r.save(ctx, refresh(state, baseline, current), &res.State, &res.Diagnostics)
	savePrivate(ctx, res.Private, baselineKey, current, &res.Diagnostics)
}

func (r *managed[M]) Update(ctx context.Context, req resource.UpdateRequest, res *resource.UpdateResponse) {
	m := decode[M](ctx, r.withWriteOnly(ctx, req.Plan, req.Config, &res.Diagnostics), &res.Diagnostics)
	prior := decode[M](ctx, req.State, &res.Diagnostics)
	if res.Diagnostics.HasError() {
		return
	}
	warnings, err := r.change(ctx, func() ([]string, error) { return r.write(ctx, r.cluster, &m, prior) })
	r.report(&res.Diagnostics, "update", m, warnings, err)
	if err == nil {
		r.saveWritten(ctx, m, &res.State, res.Private, &res.Diagnostics)
	}
}

func (r *managed[M]) Delete(ctx context.Context, req resource.DeleteRequest, res *resource.DeleteResponse) {
	state := decode[M](ctx, req.State, &res.Diagnostics)
	baseline := loadPrivate[M](ctx, req.Private, baselineKey, &res.Diagnostics)
	r.checkCluster(&res.Diagnostics, "destroy", state)
	if res.Diagnostics.HasError() {
		return
	}
	var warnings []string
	current, err := r.fetch(ctx, withPrivate(state, baseline))
	if err == nil {
		// Terraform repeats the plan of every other action during the apply. A promotion may have arrived since a saved plan.
		_, _, err = r.previewRemoval(ctx, current)
	}
	if err == nil {
		warnings, err = r.change(ctx, func() ([]string, error) { return r.remove(ctx, r.cluster, current) })
	}
	if !hasKind(err, ci.NotFound) {
		r.report(&res.Diagnostics, "destroy", state, warnings, err)
	}
}

// checkCluster reports a resource that belongs to another cluster.
func (r *managed[M]) checkCluster(diags *diag.Diagnostics, verb string, state M) {
	r.report(diags, verb, state, nil, r.cluster.checkOwns(fieldOf(reflect.ValueOf(state), clusterAttribute).String()))
}

func (r *managed[M]) ImportState(ctx context.Context, req resource.ImportStateRequest, res *resource.ImportStateResponse) {
	var key M
	err := r.identity.parse(req.ID, &key)
	if err != nil {
		res.Diagnostics.AddError("Invalid import ID", fmt.Sprintf("cannot use %q: %v; an ID looks like %s", req.ID, err, r.exampleID))
		return
	}
	r.save(ctx, key, &res.State, &res.Diagnostics)
}

// withWriteOnly returns the plan with the write-only values, which only the configuration has.
func (r *managed[M]) withWriteOnly(ctx context.Context, plan tfsdk.Plan, config tfsdk.Config, diags *diag.Diagnostics) tfsdk.Plan {
	for name, attribute := range r.attributes {
		if attribute.IsWriteOnly() {
			var value types.String
			diags.Append(config.GetAttribute(ctx, path.Root(name), &value)...)
			diags.Append(plan.SetAttribute(ctx, path.Root(name), value)...)
		}
	}
	return plan
}

func (r *managed[M]) fetch(ctx context.Context, key M) (current M, err error) {
	err = r.cluster.retry(ctx, func() error {
		current, err = r.read(ctx, r.cluster, key)
		return err
	})
	return current, err
}

func (r *managed[M]) change(ctx context.Context, operation func() ([]string, error)) (warnings []string, err error) {
	err = r.cluster.retry(ctx, func() error {
		warnings, err = operation()
		return err
	})
	return warnings, err
}

// saveWritten saves an object that the server has accepted, and the server's form of it as the baseline.
func (r *managed[M]) saveWritten(ctx context.Context, m M, state *tfsdk.State, private privateState, diags *diag.Diagnostics) {
	r.save(ctx, m, state, diags)
	stored, err := r.fetch(ctx, m)
	if err != nil {
		r.report(diags, "read", m, []string{"it was saved, but cannot be read back: " + err.Error()}, nil)
		savePrivate(ctx, private, baselineKey, nil, diags)
		return
	}
	savePrivate(ctx, private, baselineKey, stored, diags)
}

// save sets the state. The framework removes the write-only values from it.
func (r *managed[M]) save(ctx context.Context, m M, state *tfsdk.State, diags *diag.Diagnostics) {
	diags.Append(state.Set(ctx, withoutNil(m))...)
	diags.Append(state.SetAttribute(ctx, path.Root("id"), r.identity.format(m))...)
	diags.Append(state.SetAttribute(ctx, path.Root(clusterAttribute), r.cluster.id)...)
}

// report adds the result of an operation to diags. An error that names a field appears at its attribute.
func (r *managed[M]) report(diags *diag.Diagnostics, verb string, m M, warnings []string, err error) {
	object := fmt.Sprintf("%s_%s %q", providerName, r.name, r.identity.format(m))
	for _, warning := range warnings {
		diags.AddWarning("Warning for "+object, warning)
	}
	if err == nil {
		return
	}
	addError(diags, r.attributes, r.attributeOf(m, err), "Cannot "+verb+" "+object, err)
}

// attributeOf returns the attribute that an error is about. It may return a name that is no attribute.
func (r *managed[M]) attributeOf(m M, err error) string {
	field := errorField(err)
	attribute := cmp.Or(r.fields[field], field)
	if r.attributes[attribute] == nil && hasKind(err, ci.Invalid) {
		return offendingAttribute(m, err.Error())
	}
	return attribute
}

// attributeSource is a plan, a state or a configuration.
type attributeSource interface {
	Get(ctx context.Context, target any) diag.Diagnostics
}

// decode returns the model of a source. Null and unknown values become zero values.
func decode[M any](ctx context.Context, from attributeSource, diags *diag.Diagnostics) M {
	var object types.Object
	var m M
	diags.Append(from.Get(ctx, &object)...)
	if diags.HasError() || object.IsNull() {
		return m
	}
	diags.Append(object.As(ctx, &m, basetypes.ObjectAsOptions{UnhandledNullAsEmpty: true, UnhandledUnknownAsEmpty: true})...)
	return m
}
