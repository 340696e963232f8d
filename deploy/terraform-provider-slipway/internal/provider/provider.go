// Package provider maps Terraform resources to Slipway's public API.
//
// Each resource has a file with its model, its attributes and its API calls. [managed] implements the life cycle for
// all of them. The server validates every value, and decides what may be removed. A plan asks it too; see [planning].
package provider

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/ephemeral"
	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/resource"
)

const providerName = "slipway"

type slipway struct{}

// New returns the provider.
func New() provider.Provider { return slipway{} }

func (slipway) Metadata(_ context.Context, _ provider.MetadataRequest, res *provider.MetadataResponse) {
	res.TypeName = providerName
}

// Schema declares no arguments. A saved plan contains the configuration, so a token must not be part of that.
func (slipway) Schema(context.Context, provider.SchemaRequest, *provider.SchemaResponse) {}

func (slipway) Configure(ctx context.Context, _ provider.ConfigureRequest, res *provider.ConfigureResponse) {
	c, err := connectFromEnvironment(ctx)
	if err != nil {
		res.Diagnostics.AddError("Cannot use the Slipway cluster", err.Error())
		return
	}
	res.ResourceData = c
	res.EphemeralResourceData = c
}

func (slipway) Resources(context.Context) []func() resource.Resource {
	return []func() resource.Resource{
		newTenant, newRoleBinding, newPool, newScalingGroup, newRepository,
		newEnvironment, newPolicy, newVariable, newSecret, newActionsRunner, newServedLabel,
	}
}

func (slipway) EphemeralResources(context.Context) []func() ephemeral.EphemeralResource {
	return []func() ephemeral.EphemeralResource{newJoinToken}
}

func (slipway) DataSources(context.Context) []func() datasource.DataSource { return nil }
