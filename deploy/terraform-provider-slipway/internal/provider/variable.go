package provider

import (
	"context"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

type variable struct {
	ID        string `tfsdk:"id"`
	ClusterID string `tfsdk:"cluster_id" json:"-"`
	Tenant    string `tfsdk:"tenant"`
	Name      string `tfsdk:"name"`
	Repo      string `tfsdk:"repo"`
	Path      string `tfsdk:"path"`
	Value     string `tfsdk:"value"`
	Label     string `tfsdk:"-"` // see linkScope.labels
}

func (m variable) scope() linkScope { return linkScope{m.Tenant, m.Repo, m.Path} }

func newVariable() resource.Resource {
	return &managed[variable]{
		name:        "variable",
		description: "A setting that workflows read as `vars.NAME`. It is not secret.",
		attributes: map[string]schema.Attribute{
			"tenant": immutable(requiredString("The tenant.")),
			"name":   immutable(requiredString("The variable's name, in any case.")),
			"repo":   repoAttribute(),
			"path":   pathAttribute(),
			"value":  requiredString("The value."),
		},
		identity:  identity{required: []string{"tenant", "name"}, optional: []string{"repo", "path"}},
		exampleID: "tenant=shop,name=REGION",
		read:      readVariable,
		write:     writeVariable,
		remove:    removeVariable,
		planning: planning[variable]{
			planWrite:  planVariable,
			planRemove: planVariableRemoval,
			needs:      func(m variable) []reference { return m.scope().needs() },
			canonical:  func(m variable) string { return m.Tenant + " " + strings.ToUpper(m.Name) + " " + m.Label },
		},
	}
}

func readVariable(ctx context.Context, c *cluster, key variable) (variable, error) {
	labels, err := key.scope().labels(ctx, c, key.Label)
	if err != nil {
		return variable{}, err
	}
	res, err := c.variables.ListVariables(ctx, &pb.ListVariablesRequest{Tenant: key.Tenant})
	if err != nil {
		return variable{}, err
	}
	for _, v := range res.GetVariables() {
		if strings.EqualFold(v.GetName(), key.Name) && slices.Contains(labels, v.GetRepo()) {
			key.Label = v.GetRepo()
			key.Value = v.GetValue()
			return key, nil
		}
	}
	return variable{}, errAbsent
}

func writeVariable(ctx context.Context, c *cluster, m *variable, _ variable) ([]string, error) {
	link, err := m.scope().linkID(ctx, c)
	if err != nil {
		return nil, err
	}
	_, err = c.variables.SetVariable(ctx, &pb.SetVariableRequest{Tenant: m.Tenant, Name: m.Name, Repo: link, Value: m.Value})
	return nil, err
}

func (m variable) removeRequest() *pb.RemoveVariableRequest {
	return &pb.RemoveVariableRequest{Tenant: m.Tenant, Name: m.Name, Repo: m.Label}
}

func removeVariable(ctx context.Context, c *cluster, m variable) ([]string, error) {
	_, err := c.variables.RemoveVariable(ctx, m.removeRequest())
	return nil, err
}

func planVariable(_ context.Context, _ *cluster, m variable, _ *variable) (changes, error) {
	req := &pb.SetVariableRequest{Tenant: m.Tenant, Name: m.Name, Repo: m.Repo, Path: m.scope().linkedDir(), Value: m.Value}
	return changes{{Change: &pb.PlannedChange_SetVariable{SetVariable: req}}}, nil
}

func planVariableRemoval(_ context.Context, _ *cluster, m variable) (changes, error) {
	return changes{{Change: &pb.PlannedChange_RemoveVariable{RemoveVariable: m.removeRequest()}}}, nil
}
