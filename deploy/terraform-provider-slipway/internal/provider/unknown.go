package provider

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"

	"github.com/slipway-ci/slipway/shared/ci"
)

// standIns are valid values for the attributes that often come from other resources, and are then unknown until the
// apply. With them, the server can still validate the rest of a resource.
var standIns = map[string]any{
	"tenant":        string(ci.DefaultTenant),
	"pool":          ci.DefaultPool,
	"pools":         []string{},
	"upstreams":     []string{},
	"before":        []string{},
	"environment":   "",
	"domain":        "",
	"roles":         map[string]string{},
	"service_roles": map[string]string{},
	"asg":           "unknown",
	"image":         "unknown",
	"value":         "unknown",
	"value_wo":      "unknown",
}

// replaceUnknown puts stand-ins into a plan, and returns the attributes that are unknown. ok is false if one has no stand-in.
// A serverDefault that the configuration omits does not count, because the apply omits it too.
func (r *managed[M]) replaceUnknown(ctx context.Context, config tfsdk.Config, plan *tfsdk.Plan, diags *diag.Diagnostics) (unknown []string, ok bool) {
	ok = true
	for name := range r.attributes {
		if isKnown(ctx, attributeValue(ctx, *plan, name, diags)) || isKnown(ctx, attributeValue(ctx, config, name, diags)) {
			continue
		}
		unknown = append(unknown, name)
		standIn, found := standIns[name]
		if found {
			diags.Append(plan.SetAttribute(ctx, path.Root(name), standIn)...)
		}
		ok = ok && found
	}
	return unknown, ok
}

func isKnown(ctx context.Context, value attr.Value) bool {
	if value == nil {
		return false
	}
	raw, err := value.ToTerraformValue(ctx)
	return err == nil && raw.IsFullyKnown()
}

// attributeGetter is a plan, a state or a configuration.
type attributeGetter interface {
	GetAttribute(ctx context.Context, at path.Path, target any) diag.Diagnostics
}

// attributeValue returns an attribute of any type, or nil with an error.
func attributeValue(ctx context.Context, from attributeGetter, name string, diags *diag.Diagnostics) (value attr.Value) {
	diags.Append(from.GetAttribute(ctx, path.Root(name), &value)...)
	return value
}
