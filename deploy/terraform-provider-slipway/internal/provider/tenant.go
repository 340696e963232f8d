package provider

import (
	"context"
	"math"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

type tenant struct {
	ID             string   `tfsdk:"id"`
	ClusterID      string   `tfsdk:"cluster_id" json:"-"`
	Name           string   `tfsdk:"name"`
	Grants         []string `tfsdk:"grants"`
	MaxRunning     int32    `tfsdk:"max_running"`
	MaxQueued      int32    `tfsdk:"max_queued"`
	MaxStepSeconds float64  `tfsdk:"max_step_seconds"`
	CPUs           float64  `tfsdk:"cpus"`
	MemoryBytes    int64    `tfsdk:"memory_bytes"`
	ImageBytes     int64    `tfsdk:"image_bytes"`
	BackupBytes    int64    `tfsdk:"backup_bytes"`
	RetainedBytes  int64    `tfsdk:"retained_bytes"`
}

func newTenant() resource.Resource {
	return &managed[tenant]{
		name:        "tenant",
		description: "A tenant with its grants and quota. The name of a destroyed tenant cannot be used again.",
		attributes: map[string]schema.Attribute{
			"name":             immutable(requiredString("The tenant's name.")),
			"grants":           optionalSet(nil, "Any of `host_access` and `docker_raw`."),
			"max_running":      optionalInt32(0, "The maximum number of running steps. 0 is unlimited."),
			"max_queued":       optionalInt32(ci.DefaultMaxQueued, "The maximum number of queued steps."),
			"max_step_seconds": optionalFloat(0, "The time limit of each step. 0 is unlimited."),
			"cpus":             optionalFloat(0, "The CPUs that steps and services may request together. 0 is unlimited."),
			"memory_bytes":     optionalInt64(0, "The memory that steps and services may request together. 0 is unlimited."),
			"image_bytes":      optionalInt64(0, "The quota of images in the registry. 0 is the cluster's default."),
			"backup_bytes":     optionalInt64(0, "The quota of backups. 0 is the cluster's default."),
			"retained_bytes":   optionalInt64(0, "The quota of replaced volumes on the hosts. 0 is the cluster's default."),
		},
		identity:  identity{required: []string{"name"}},
		exampleID: "shop",
		fields:    map[string]string{"id": "name", "tenant": "name", "grant": "grants"},
		read:      readTenant,
		create:    createTenant,
		write:     writeTenant,
		remove:    removeTenant,
		planning: planning[tenant]{
			planWrite:      planTenant,
			planRemove:     planTenantRemoval,
			provides:       func(m tenant) reference { return tenantRef(m.Name) },
			irreplaceable:  "its name could not be used again",
			removalWarning: "the name of a destroyed tenant cannot be used again",
		},
	}
}

func readTenant(ctx context.Context, c *cluster, key tenant) (tenant, error) {
	list, err := c.identity.ListTenants(ctx, &pb.ListTenantsRequest{})
	if err != nil {
		return tenant{}, err
	}
	i := slices.IndexFunc(list.GetTenants(), func(t *pb.Tenant) bool { return t.GetId() == key.Name })
	if i < 0 {
		return tenant{}, errAbsent
	}
	grants := list.GetTenants()[i].GetGrants()
	if list.GetTenants()[i].GetHostAccess() {
		grants = append(grants, ci.GrantHostAccess)
	}
	quota, err := c.tenants.GetQuota(ctx, &pb.GetQuotaRequest{Tenant: key.Name})
	if err != nil {
		return tenant{}, err
	}
	return tenant{
		Name:           key.Name,
		Grants:         grants,
		MaxRunning:     quota.GetLimit().GetRunningSteps(),
		MaxQueued:      quota.GetLimit().GetQueuedSteps(),
		MaxStepSeconds: quota.GetLimit().GetMaxStepSeconds(),
		CPUs:           float64(quota.GetLimit().GetCpuMillis()) / 1000,
		MemoryBytes:    quota.GetLimit().GetMemoryBytes(),
		ImageBytes:     quota.GetStorage().GetImageBytes(),
		BackupBytes:    quota.GetStorage().GetBackupBytes(),
		RetainedBytes:  quota.GetStorage().GetRetainedBytes(),
	}, nil
}

func (m *tenant) createRequest() *pb.CreateTenantRequest {
	return &pb.CreateTenantRequest{Id: m.Name, Grants: m.Grants, MaxQueued: m.MaxQueued, Restricted: !slices.Contains(m.Grants, ci.GrantHostAccess)}
}

func (m *tenant) grantRequests(prior tenant) (requests []*pb.SetGrantRequest) {
	for _, grant := range slices.Concat(m.Grants, prior.Grants) {
		requests = append(requests, &pb.SetGrantRequest{Tenant: m.Name, Grant: grant, Held: slices.Contains(m.Grants, grant)})
	}
	return requests
}

func (m *tenant) quotaRequest() *pb.SetQuotaRequest {
	return &pb.SetQuotaRequest{Tenant: m.Name, Limit: &pb.Quota{
		RunningSteps:   m.MaxRunning,
		QueuedSteps:    m.MaxQueued,
		MaxStepSeconds: &m.MaxStepSeconds,
		CpuMillis:      int64(math.Round(m.CPUs * 1000)),
		MemoryBytes:    m.MemoryBytes,
	}}
}

func (m *tenant) imageQuotaRequest() *pb.SetImageQuotaRequest {
	return &pb.SetImageQuotaRequest{Tenant: m.Name, QuotaBytes: m.ImageBytes}
}

func (m *tenant) backupQuotaRequest() *pb.SetBackupQuotaRequest {
	return &pb.SetBackupQuotaRequest{Tenant: m.Name, QuotaBytes: m.BackupBytes}
}

func (m *tenant) retainedQuotaRequest() *pb.SetBackupQuotaRequest {
	return &pb.SetBackupQuotaRequest{Tenant: m.Name, QuotaBytes: m.RetainedBytes, Retained: true}
}

func (m *tenant) removeRequest() *pb.DeleteTenantRequest {
	return &pb.DeleteTenantRequest{Tenant: m.Name, Confirm: m.Name, Reason: "destroyed by Terraform"}
}

// createTenant can be repeated after the loss of a leader, because the server accepts an equal tenant.
func createTenant(ctx context.Context, c *cluster, m *tenant) ([]string, error) {
	_, err := c.identity.CreateTenant(ctx, m.createRequest())
	if err != nil {
		return nil, err
	}
	return nil, setQuota(ctx, c, m)
}

func writeTenant(ctx context.Context, c *cluster, m *tenant, prior tenant) ([]string, error) {
	for _, req := range m.grantRequests(prior) {
		_, err := c.grants.SetGrant(ctx, req)
		if err != nil {
			return nil, err
		}
	}
	return nil, setQuota(ctx, c, m)
}

func setQuota(ctx context.Context, c *cluster, m *tenant) error {
	_, err := c.tenants.SetQuota(ctx, m.quotaRequest())
	if err != nil {
		return err
	}
	_, err = c.images.SetImageQuota(ctx, m.imageQuotaRequest())
	if err != nil {
		return atAttribute("image_bytes", err)
	}
	_, err = c.backups.SetBackupQuota(ctx, m.backupQuotaRequest())
	if err != nil {
		return atAttribute("backup_bytes", err)
	}
	_, err = c.backups.SetBackupQuota(ctx, m.retainedQuotaRequest())
	return atAttribute("retained_bytes", err)
}

func removeTenant(ctx context.Context, c *cluster, m tenant) ([]string, error) {
	_, err := c.removals.DeleteTenant(ctx, m.removeRequest())
	return nil, err
}

func planTenant(_ context.Context, _ *cluster, m tenant, prior *tenant) (planned changes, _ error) {
	if prior == nil {
		planned = changes{{Change: &pb.PlannedChange_CreateTenant{CreateTenant: m.createRequest()}}}
	} else {
		for _, req := range m.grantRequests(*prior) {
			planned = append(planned, &pb.PlannedChange{Change: &pb.PlannedChange_SetGrant{SetGrant: req}})
		}
	}
	return append(planned, changes{
		{Change: &pb.PlannedChange_SetQuota{SetQuota: m.quotaRequest()}},
		{Change: &pb.PlannedChange_SetImageQuota{SetImageQuota: m.imageQuotaRequest()}},
		{Change: &pb.PlannedChange_SetBackupQuota{SetBackupQuota: m.backupQuotaRequest()}},
		{Change: &pb.PlannedChange_SetBackupQuota{SetBackupQuota: m.retainedQuotaRequest()}},
	}...), nil
}

func planTenantRemoval(_ context.Context, _ *cluster, m tenant) (changes, error) {
	return changes{{Change: &pb.PlannedChange_DeleteTenant{DeleteTenant: m.removeRequest()}}}, nil
}
