package provider

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/ephemeral"
	"github.com/hashicorp/terraform-plugin-framework/ephemeral/schema"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// revokeKey is the key of the private state that has the ID of the token to revoke.
const revokeKey = "revoke"

type joinTokenModel struct {
	Role       string            `tfsdk:"role"`
	Pool       string            `tfsdk:"pool"`
	Uses       int32             `tfsdk:"uses"`
	TTLSeconds float64           `tfsdk:"ttl_seconds"`
	Tags       map[string]string `tfsdk:"tags"`
	Note       string            `tfsdk:"note"`
	Keep       bool              `tfsdk:"keep"`
	Token      string            `tfsdk:"token"`
	Addresses  []string          `tfsdk:"addresses"`
}

type joinToken struct{ cluster *cluster }

func newJoinToken() ephemeral.EphemeralResource { return &joinToken{} }

func (*joinToken) Metadata(_ context.Context, _ ephemeral.MetadataRequest, res *ephemeral.MetadataResponse) {
	res.TypeName = providerName + "_join_token"
}

func (*joinToken) Schema(_ context.Context, _ ephemeral.SchemaRequest, res *ephemeral.SchemaResponse) {
	res.Schema = schema.Schema{
		MarkdownDescription: "A token with which hosts join the cluster. Each plan and each apply creates a new one, and revokes it at its end. " +
			"With a read-only token, the results are placeholders.",
		Attributes: map[string]schema.Attribute{
			"role":        schema.StringAttribute{Optional: true, MarkdownDescription: "`agent`, which is the default, or `coordinator`."},
			"pool":        schema.StringAttribute{Optional: true, MarkdownDescription: "The pool that agents join. The default is the pool `default`."},
			"uses":        schema.Int32Attribute{Optional: true, MarkdownDescription: "How many hosts may join. The default is 1."},
			"ttl_seconds": schema.Float64Attribute{Optional: true, MarkdownDescription: "The time until it expires. The default is one day."},
			"tags":        schema.MapAttribute{ElementType: types.StringType, Optional: true, MarkdownDescription: "Tags that override the agents' own."},
			"note":        schema.StringAttribute{Optional: true, MarkdownDescription: "A note about its purpose."},
			"keep":        schema.BoolAttribute{Optional: true, MarkdownDescription: "Leave it valid until it expires, for hosts that join after the apply."},
			"token":       schema.StringAttribute{Computed: true, Sensitive: true, MarkdownDescription: "The token."},
			"addresses":   schema.ListAttribute{ElementType: types.StringType, Computed: true, MarkdownDescription: "The coordinators' addresses to join through."},
		},
	}
}

func (t *joinToken) Configure(_ context.Context, req ephemeral.ConfigureRequest, _ *ephemeral.ConfigureResponse) {
	t.cluster, _ = req.ProviderData.(*cluster) // nil during validation
}

func (t *joinToken) Open(ctx context.Context, req ephemeral.OpenRequest, res *ephemeral.OpenResponse) {
	m := decode[joinTokenModel](ctx, req.Config, &res.Diagnostics)
	if res.Diagnostics.HasError() {
		return
	}
	request := &pb.CreateJoinTokenRequest{Role: m.Role, Pool: m.Pool, Uses: m.Uses, TtlSeconds: m.TTLSeconds, Tags: m.Tags, Note: m.Note}
	if t.cluster.readOnly {
		t.openPlaceholder(ctx, request, res)
		return
	}
	var created *pb.CreateJoinTokenResponse
	// A lost response leaves a token whose secret no one has. It expires.
	err := t.cluster.retry(ctx, func() (err error) {
		created, err = t.cluster.identity.CreateJoinToken(ctx, request)
		return err
	})
	if err != nil {
		addError(&res.Diagnostics, req.Config.Schema.GetAttributes(), errorField(err), "Cannot create a join token", err)
		return
	}
	res.Diagnostics.Append(res.Result.SetAttribute(ctx, path.Root("token"), created.GetSecret())...)
	res.Diagnostics.Append(res.Result.SetAttribute(ctx, path.Root("addresses"), created.GetAddresses())...)
	if !m.Keep {
		savePrivate(ctx, res.Private, revokeKey, created.GetJoinToken().GetId(), &res.Diagnostics)
	}
}

// openPlaceholder validates the request for a caller who can only plan. Terraform accepts no unknown result, and
// a null one would fail the plans of the resources that use it.
func (t *joinToken) openPlaceholder(ctx context.Context, request *pb.CreateJoinTokenRequest, res *ephemeral.OpenResponse) {
	_, err := t.cluster.preview(ctx, nil, changes{{Change: &pb.PlannedChange_CreateJoinToken{CreateJoinToken: request}}})
	if err != nil {
		addError(&res.Diagnostics, res.Result.Schema.GetAttributes(), errorField(err), "Cannot create a join token", err)
		return
	}
	res.Diagnostics.Append(res.Result.SetAttribute(ctx, path.Root("token"), "placeholder-of-a-read-only-plan")...)
	res.Diagnostics.Append(res.Result.SetAttribute(ctx, path.Root("addresses"), []string{"placeholder.invalid:0"})...)
	res.Diagnostics.AddWarning("The join token is a placeholder", "SLIPWAY_TOKEN can only plan. Apply with a cluster administrator's token.")
}

// Close revokes the token, because a valid one prevents the removal of its pool.
func (t *joinToken) Close(ctx context.Context, req ephemeral.CloseRequest, res *ephemeral.CloseResponse) {
	id := loadPrivate[string](ctx, req.Private, revokeKey, &res.Diagnostics)
	if id == nil {
		return
	}
	err := t.cluster.retry(ctx, func() error {
		_, err := t.cluster.identity.RevokeJoinToken(ctx, &pb.RevokeJoinTokenRequest{JoinToken: *id})
		return err
	})
	if err != nil && !hasKind(err, ci.NotFound) {
		res.Diagnostics.AddError("Cannot revoke join token "+*id, err.Error())
	}
}
