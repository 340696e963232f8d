package provider

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

type roleBinding struct {
	ID         string `tfsdk:"id"`
	ClusterID  string `tfsdk:"cluster_id" json:"-"`
	Tenant     string `tfsdk:"tenant"`
	AllTenants bool   `tfsdk:"all_tenants"`
	User       string `tfsdk:"user"`
	Group      string `tfsdk:"group"`
	Role       string `tfsdk:"role"`
	Member     string `tfsdk:"-"` // the user or group, as the server spells it
}

func newRoleBinding() resource.Resource {
	return &managed[roleBinding]{
		name:        "role_binding",
		description: "The role of one user or one group, in a tenant or in all tenants.",
		attributes: map[string]schema.Attribute{
			"tenant":      immutable(optionalString("", "The tenant. Without this and `all_tenants`, it is `default`.")),
			"all_tenants": immutableBool("Give the role in all tenants. An `admin` there administers the cluster."),
			"user":        immutable(optionalString("", "A user who has signed in before.")),
			"group":       immutable(optionalString("", "A group of a sign-in provider, as `PROVIDER:GROUP`.")),
			"role":        requiredString("`viewer`, `member` or `admin`."),
		},
		identity:  identity{optional: []string{"tenant", "all_tenants", "user", "group"}},
		exampleID: "tenant=shop,group=sso:shop",
		read:      readRoleBinding,
		write:     writeRoleBinding,
		remove:    removeRoleBinding,
		planning: planning[roleBinding]{
			planWrite:  planRoleBinding,
			planRemove: planRoleBindingRemoval,
			needs:      func(m roleBinding) []reference { return []reference{tenantRef(m.Tenant)} },
			canonical:  roleBinding.canonical,
			gateRemedy: "`slipway member add`",
		},
	}
}

func readRoleBinding(ctx context.Context, c *cluster, key roleBinding) (roleBinding, error) {
	res, err := c.members.ListRoleBindings(ctx, &pb.ListRoleBindingsRequest{Tenant: key.Tenant, AllTenants: key.AllTenants})
	if err != nil {
		return roleBinding{}, err
	}
	for _, b := range res.GetBindings() {
		if key.names(b) {
			key.Role = b.GetRole()
			key.Member = b.GetUser() + b.GetGroup()
			return key, nil
		}
	}
	return roleBinding{}, errAbsent
}

// names reports whether b binds m's user or group.
func (m roleBinding) names(b *pb.RoleBinding) bool {
	if (m.User == "") != (b.GetUser() == "") {
		return false
	}
	if m.Member != "" {
		return m.Member == b.GetUser()+b.GetGroup()
	}
	if m.User != "" {
		return strings.EqualFold(m.User, b.GetUser())
	}
	_, withoutProvider, _ := strings.Cut(b.GetGroup(), ":")
	return m.Group == b.GetGroup() || m.Group == withoutProvider
}

func (m roleBinding) canonical() string {
	return fmt.Sprint(cmp.Or(m.Tenant, string(ci.DefaultTenant)), " ", m.AllTenants, " ", m.Member)
}

func (m roleBinding) request() *pb.SetRoleBindingRequest {
	return &pb.SetRoleBindingRequest{Tenant: m.Tenant, AllTenants: m.AllTenants, User: m.User, Group: m.Group, Role: m.Role}
}

func writeRoleBinding(ctx context.Context, c *cluster, m *roleBinding, _ roleBinding) ([]string, error) {
	res, err := c.members.SetRoleBinding(ctx, m.request())
	if err != nil {
		return nil, err
	}
	m.Member = res.GetBinding().GetUser() + res.GetBinding().GetGroup()
	return nil, nil
}

func (m roleBinding) removeRequest() *pb.RemoveRoleBindingRequest {
	req := &pb.RemoveRoleBindingRequest{Tenant: m.Tenant, AllTenants: m.AllTenants}
	if m.User != "" {
		req.User = m.Member
	} else {
		req.Group = m.Member
	}
	return req
}

func removeRoleBinding(ctx context.Context, c *cluster, m roleBinding) ([]string, error) {
	_, err := c.members.RemoveRoleBinding(ctx, m.removeRequest())
	return nil, err
}

func planRoleBinding(_ context.Context, _ *cluster, m roleBinding, _ *roleBinding) (changes, error) {
	return changes{{Change: &pb.PlannedChange_SetRoleBinding{SetRoleBinding: m.request()}}}, nil
}

func planRoleBindingRemoval(_ context.Context, _ *cluster, m roleBinding) (changes, error) {
	return changes{{Change: &pb.PlannedChange_RemoveRoleBinding{RemoveRoleBinding: m.removeRequest()}}}, nil
}
