package provider

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

type pool struct {
	ID        string `tfsdk:"id"`
	ClusterID string `tfsdk:"cluster_id" json:"-"`
	Name      string `tfsdk:"name"`
	Tenant    string `tfsdk:"tenant"`
	Shared    bool   `tfsdk:"shared"`
}

func newPool() resource.Resource {
	return &managed[pool]{
		name:        "pool",
		description: "A pool of agents. It needs either `tenant` or `shared`.",
		attributes: map[string]schema.Attribute{
			"name":   immutable(requiredString("The pool's name.")),
			"tenant": immutable(optionalString("", "The only tenant whose steps run in the pool.")),
			"shared": immutableBool("Run the steps of all tenants."),
		},
		identity:  identity{required: []string{"name"}},
		exampleID: "builders",
		read:      readPool,
		write:     writePool,
		remove:    removePool,
		planning: planning[pool]{
			planWrite:  planPool,
			planRemove: planPoolRemoval,
			provides:   func(m pool) reference { return poolRef(m.Name) },
			needs:      func(m pool) []reference { return []reference{tenantRef(m.Tenant)} },
			replacedBy: []string{"tenant", "shared"},
		},
	}
}

func readPool(ctx context.Context, c *cluster, key pool) (pool, error) {
	res, err := c.identity.ListPools(ctx, &pb.ListPoolsRequest{})
	if err != nil {
		return pool{}, err
	}
	for _, p := range res.GetPools() {
		if p.GetName() == key.Name {
			return pool{Name: key.Name, Tenant: p.GetTenant(), Shared: p.GetShared()}, nil
		}
	}
	return pool{}, errAbsent
}

func (m *pool) request() *pb.CreatePoolRequest {
	return &pb.CreatePoolRequest{Name: m.Name, Tenant: m.Tenant, Shared: m.Shared}
}

func writePool(ctx context.Context, c *cluster, m *pool, _ pool) ([]string, error) {
	_, err := c.identity.CreatePool(ctx, m.request())
	return nil, err
}

func removePool(ctx context.Context, c *cluster, m pool) ([]string, error) {
	_, err := c.identity.RemovePool(ctx, &pb.RemovePoolRequest{Name: m.Name})
	return nil, err
}

func planPool(_ context.Context, _ *cluster, m pool, _ *pool) (changes, error) {
	return changes{{Change: &pb.PlannedChange_CreatePool{CreatePool: m.request()}}}, nil
}

func planPoolRemoval(_ context.Context, _ *cluster, m pool) (changes, error) {
	return changes{{Change: &pb.PlannedChange_RemovePool{RemovePool: &pb.RemovePoolRequest{Name: m.Name}}}}, nil
}
