package provider

import (
	"context"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

type policy struct {
	ID        string `tfsdk:"id"`
	ClusterID string `tfsdk:"cluster_id" json:"-"`
	Tenant    string `tfsdk:"tenant"`
	Name      string `tfsdk:"name"`
	Text      string `tfsdk:"text"`
}

func newPolicy() resource.Resource {
	return &managed[policy]{
		name:        "policy",
		description: "A policy of the cluster or of one tenant. A change of `name` or `tenant` stores the new policy before it removes the old one.",
		attributes: map[string]schema.Attribute{
			"tenant": optionalString("", "The tenant. Empty makes it a cluster policy."),
			"name":   requiredString("The policy's name, as its key `policy` has it."),
			"text":   requiredString("The policy file."),
		},
		identity:  identity{required: []string{"name"}, optional: []string{"tenant"}},
		exampleID: "name=production,tenant=shop",
		read:      readPolicy,
		write:     writePolicy,
		remove:    removePolicy,
		planning: planning[policy]{
			planWrite:      planPolicy,
			planRemove:     planPolicyRemoval,
			needs:          func(m policy) []reference { return []reference{tenantRef(m.Tenant)} },
			checkResponse:  checkPlannedPolicy,
			renamesInPlace: true,
			irreplaceable:  "a promotion that arrives in between would pass without its gates",
			gateRemedy: "`slipway policy rm` or `slipway policy apply`. To rename a policy, change its name in place, " +
				"and use a moved block for a new address",
		},
	}
}

func readPolicy(ctx context.Context, c *cluster, key policy) (policy, error) {
	res, err := c.policies.GetPolicy(ctx, &pb.GetPolicyRequest{Tenant: key.Tenant, Cluster: key.Tenant == "", Name: key.Name})
	if err != nil {
		return policy{}, err
	}
	// GetPolicy also returns a removed policy, and the cluster's if the tenant has none.
	if res.GetPolicy().GetRemoved() || res.GetPolicy().GetTenant() != key.Tenant {
		return policy{}, errAbsent
	}
	key.Text = res.GetPolicy().GetText()
	return key, nil
}

func (m policy) request() *pb.ApplyPolicyRequest {
	return &pb.ApplyPolicyRequest{Tenant: m.Tenant, Cluster: m.Tenant == "", Text: m.Text, File: "text"}
}

func (m policy) removeRequest() *pb.RemovePolicyRequest {
	return &pb.RemovePolicyRequest{Tenant: m.Tenant, Cluster: m.Tenant == "", Name: m.Name}
}

func (m policy) renames(prior policy) bool {
	return prior.Name != "" && (prior.Name != m.Name || prior.Tenant != m.Tenant)
}

// writePolicy relies on the plan, which Terraform repeats just before, to have compared the name with the text.
func writePolicy(ctx context.Context, c *cluster, m *policy, prior policy) ([]string, error) {
	res, err := c.policies.ApplyPolicy(ctx, m.request())
	if err != nil {
		return nil, atAttribute("text", err)
	}
	var warnings []string
	for _, problem := range res.GetWarnings() {
		warning := problem.GetMessage()
		if problem.GetLine() > 0 {
			warning = fmt.Sprintf("line %d: %s", problem.GetLine(), warning)
		}
		warnings = append(warnings, warning)
	}
	if !m.renames(prior) {
		return warnings, nil
	}
	_, err = removePolicy(ctx, c, prior)
	if err != nil && !hasKind(err, ci.NotFound) {
		return warnings, fmt.Errorf("it is stored, but policy %s is still in effect too; remove that with `slipway policy rm`, and import this one: %w", prior.Name, err)
	}
	return warnings, nil
}

func removePolicy(ctx context.Context, c *cluster, m policy) ([]string, error) {
	// If the cluster has a policy of the same name, the server refuses a tenant's repeated request as forbidden.
	_, err := readPolicy(ctx, c, m)
	if err != nil {
		return nil, err
	}
	_, err = c.policies.RemovePolicy(ctx, m.removeRequest())
	return nil, err
}

func planPolicy(ctx context.Context, c *cluster, m policy, prior *policy) (changes, error) {
	planned := changes{{Change: &pb.PlannedChange_ApplyPolicy{ApplyPolicy: m.request()}}}
	if prior == nil || !m.renames(*prior) {
		return planned, nil
	}
	_, err := readPolicy(ctx, c, *prior)
	if hasKind(err, ci.NotFound) {
		return planned, nil
	}
	return append(planned, prior.removal()), err
}

func (m policy) removal() *pb.PlannedChange {
	return &pb.PlannedChange{Change: &pb.PlannedChange_RemovePolicy{RemovePolicy: m.removeRequest()}}
}

func planPolicyRemoval(_ context.Context, _ *cluster, m policy) (changes, error) {
	return changes{m.removal()}, nil
}

// checkPlannedPolicy compares the names, because the text decides which policy the server replaces.
func checkPlannedPolicy(m policy, res *pb.PlanChangesResponse, err error) error {
	if err != nil && errorField(err) == "" {
		return atAttribute("text", err)
	}
	for _, p := range res.GetPolicies() {
		if p.GetName() != m.Name {
			return ci.FieldErrorf(ci.Invalid, "name", "the text names the policy %q, not %q", p.GetName(), m.Name)
		}
	}
	return err
}
