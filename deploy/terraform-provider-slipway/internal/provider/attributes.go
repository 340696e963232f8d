package provider

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/booldefault"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/boolplanmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/float64default"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/int32default"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/int64default"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/mapdefault"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/setdefault"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringdefault"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringplanmodifier"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"
)

// Every optional attribute but a serverDefault has a default. A setting that the configuration omits therefore shows
// drift too, and models can use plain Go types.

// replaces ends the description of an attribute that cannot change in place.
const replaces = " A change replaces the resource."

func requiredString(description string) schema.StringAttribute {
	return schema.StringAttribute{Required: true, MarkdownDescription: description}
}

func optionalString(fallback, description string) schema.StringAttribute {
	return schema.StringAttribute{Optional: true, Computed: true, Default: stringdefault.StaticString(fallback), MarkdownDescription: description}
}

// computedString is assigned when the object is created.
func computedString(description string) schema.StringAttribute {
	keep := []planmodifier.String{stringplanmodifier.UseStateForUnknown()}
	return schema.StringAttribute{Computed: true, PlanModifiers: keep, MarkdownDescription: description}
}

// serverDefault is an optional string that the server chooses for a new object. An existing object keeps its value.
func serverDefault(description string) schema.StringAttribute {
	a := computedString(description)
	a.Optional = true
	a.Validators = []validator.String{notEmpty{}}
	return a
}

// notEmpty refuses an empty string, which a model cannot tell from an omitted attribute.
type notEmpty struct{}

func (notEmpty) Description(context.Context) string { return "must not be empty" }

func (v notEmpty) MarkdownDescription(ctx context.Context) string { return v.Description(ctx) }

func (notEmpty) ValidateString(_ context.Context, req validator.StringRequest, res *validator.StringResponse) {
	if req.ConfigValue.Equal(types.StringValue("")) {
		res.Diagnostics.AddAttributeError(req.Path, "Empty value", req.Path.String()+" must not be empty; set a value, or remove the attribute")
	}
}

func writeOnly(a schema.StringAttribute) schema.StringAttribute {
	a.WriteOnly = true
	a.Sensitive = true
	return a
}

func immutable(a schema.StringAttribute) schema.StringAttribute {
	a.PlanModifiers = []planmodifier.String{stringplanmodifier.RequiresReplace()}
	a.MarkdownDescription += replaces
	return a
}

func immutableBool(description string) schema.BoolAttribute {
	a := optionalBool(false, description+replaces)
	a.PlanModifiers = []planmodifier.Bool{boolplanmodifier.RequiresReplace()}
	return a
}

func optionalBool(fallback bool, description string) schema.BoolAttribute {
	return schema.BoolAttribute{Optional: true, Computed: true, Default: booldefault.StaticBool(fallback), MarkdownDescription: description}
}

func optionalInt32(fallback int32, description string) schema.Int32Attribute {
	return schema.Int32Attribute{Optional: true, Computed: true, Default: int32default.StaticInt32(fallback), MarkdownDescription: description}
}

func optionalInt64(fallback int64, description string) schema.Int64Attribute {
	return schema.Int64Attribute{Optional: true, Computed: true, Default: int64default.StaticInt64(fallback), MarkdownDescription: description}
}

func optionalFloat(fallback float64, description string) schema.Float64Attribute {
	return schema.Float64Attribute{Optional: true, Computed: true, Default: float64default.StaticFloat64(fallback), MarkdownDescription: description}
}

func optionalSet(fallback []string, description string) schema.SetAttribute {
	elements := []attr.Value{}
	for _, element := range fallback {
		elements = append(elements, types.StringValue(element))
	}
	return schema.SetAttribute{
		ElementType: types.StringType, Optional: true, Computed: true, MarkdownDescription: description,
		Default: setdefault.StaticValue(types.SetValueMust(types.StringType, elements)),
	}
}

func optionalMap(description string) schema.MapAttribute {
	return schema.MapAttribute{
		ElementType: types.StringType, Optional: true, Computed: true, MarkdownDescription: description,
		Default: mapdefault.StaticValue(types.MapValueMust(types.StringType, map[string]attr.Value{})),
	}
}
