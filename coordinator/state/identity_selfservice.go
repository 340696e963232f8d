package state

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[SetTenantTemplate](3)
	addOp[CreateOwnTenant](3)
	addOp[SetLimits](3)
}

// The table has at most one row, under the empty key.
var templateTable = register(tableSpec[string, *ci.TenantTemplate]{
	name: "template", field: func(t *tables) **table[string, *ci.TenantTemplate] { return &t.templates },
	less: cmp.Less[string], key: func(*ci.TenantTemplate) string { return "" },
})

// TenantTemplate returns the template of self-service tenants.
func (v *View) TenantTemplate() (template ci.TenantTemplate) {
	if t, ok := v.t.templates.get(""); ok {
		template = *t
	}
	template.TenantsPerUser = cmp.Or(template.TenantsPerUser, ci.DefaultTenantsPerUser)
	return template
}

// SetTenantTemplate replaces the template of self-service tenants.
type SetTenantTemplate struct{ Template ci.TenantTemplate }

// Name returns "tenant.template".
func (*SetTenantTemplate) Name() string { return "tenant.template" }

func (o *SetTenantTemplate) apply(x *tx) error {
	t := o.Template
	if err := checkLimits(t.Quota, t.MaxQueued); err != nil {
		return err
	}
	if err := checkImageQuota(t.ImageQuota); err != nil {
		return err
	}
	if t.TenantsPerUser < 0 {
		return ci.FieldErrorf(ci.Invalid, "tenants_per_user", "the number of tenants per user cannot be negative")
	}
	v := func() ci.TenantTemplate { return (&View{t: *x.t}).TenantTemplate() }
	before := describeTemplate(v())
	x.t.templates.put("", &t)
	x.record(ci.AuditEntry{Before: before, After: describeTemplate(v())}, false)
	return nil
}

func describeTemplate(t ci.TenantTemplate) string {
	if len(t.Groups) == 0 {
		return "self-service is off"
	}
	text := fmt.Sprintf("groups %s; %d tenants per user; own agents: %t; %s",
		strings.Join(t.Groups, ", "), t.TenantsPerUser, t.OwnAgents, describeLimits(t.Quota, t.MaxQueued, t.MaxStepTime))
	if t.ImageQuota > 0 {
		text += "; " + describeImageQuota(t.ImageQuota)
	}
	return text
}

// CheckCreateTenant returns why a user cannot create a tenant at the given time, or nil.
func (v *View) CheckCreateTenant(user string, now time.Time) error {
	u, err := v.t.activeUser(user)
	if err != nil {
		return err
	}
	template := v.TenantTemplate()
	if !UserAt(v, u.Name, now).InAny(template.Groups, now) {
		return ci.Errorf(ci.Forbidden, "user %s is in no group that may create tenants; an administrator allows groups with `slipway tenant template`", user)
	}
	created := 0
	v.t.tenants.scan(func(_ ci.TenantID, t *ci.Tenant) bool {
		if t.CreatedBy == user {
			created++
		}
		return true
	})
	if created >= template.TenantsPerUser {
		return ci.Errorf(ci.Forbidden, "user %s has reached the limit of %d self-service tenants; ask an administrator to create another", user, template.TenantsPerUser)
	}
	return nil
}

// CreateOwnTenant creates a restricted tenant from the template, with an isolated
// pool of the same name and the user as its admin.
type CreateOwnTenant struct {
	Tenant ci.TenantID
	User   string
}

// Name returns "tenant.create_own".
func (*CreateOwnTenant) Name() string { return "tenant.create_own" }

func (o *CreateOwnTenant) apply(x *tx) error {
	if err := checkID("tenant", string(o.Tenant)); err != nil {
		return err
	}
	admin := ci.RoleBinding{Tenant: o.Tenant, User: o.User, Role: ci.RoleAdmin}
	old, taken := x.t.tenants.get(o.Tenant)
	if _, member := x.t.bindings.get(keyOfBinding(&admin)); taken && member && old.CreatedBy == o.User {
		return nil
	}
	v := &View{t: *x.t}
	if err := v.CheckCreateTenant(o.User, x.stamp.Wall); err != nil {
		return err
	}
	// A pool outlives a tenant that a restore dropped, and must not pass to a namesake.
	for _, p := range v.Pools() {
		taken = taken || p.Name == string(o.Tenant) || p.Tenant == o.Tenant
	}
	if taken || TenantDeleted(v, o.Tenant) {
		return ci.FieldErrorf(ci.Conflict, "name", "the name %s is taken; choose another", o.Tenant)
	}
	template := v.TenantTemplate()
	t := &ci.Tenant{
		ID: o.Tenant, MaxQueued: template.MaxQueued, Quota: template.Quota, Restricted: true, CreatedBy: o.User, CreatedAt: x.stamp.Wall,
		ImageQuota: template.ImageQuota, MaxStepTime: template.MaxStepTime,
	}
	x.t.tenants.put(t.ID, t)
	x.changes.tenants[t.ID] = struct{}{}
	x.t.pools.put(string(t.ID), &ci.Pool{Name: string(t.ID), Tenant: t.ID, Isolated: true})
	x.record(ci.AuditEntry{Action: "tenant.create", Tenant: t.ID, After: "self-service; " + describeLimits(t.Quota, t.MaxQueued, t.MaxStepTime)}, false)
	x.bind(admin)
	return nil
}

// SetLimits replaces all limits of a tenant's quota.
type SetLimits struct {
	Tenant      ci.TenantID
	Quota       ci.Quota
	MaxQueued   int
	MaxStepTime time.Duration `json:",omitempty"`
}

// Name returns "tenant.limits".
func (*SetLimits) Name() string { return "tenant.limits" }

func (o *SetLimits) apply(x *tx) error {
	old, ok := x.t.tenants.get(o.Tenant)
	if !ok {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", o.Tenant)
	}
	if err := checkLimits(o.Quota, o.MaxQueued); err != nil {
		return err
	}
	if old.Quota == o.Quota && old.MaxQueued == o.MaxQueued && old.MaxStepTime == o.MaxStepTime {
		return nil
	}
	t := *old
	t.Quota, t.MaxQueued = o.Quota, o.MaxQueued
	t.MaxStepTime = o.MaxStepTime
	x.t.tenants.put(t.ID, &t)
	x.changes.tenants[t.ID] = struct{}{}
	x.record(ci.AuditEntry{
		Action: "tenant.quota", Tenant: t.ID,
		Before: describeLimits(old.Quota, old.MaxQueued, old.MaxStepTime), After: describeLimits(t.Quota, t.MaxQueued, t.MaxStepTime),
	}, false)
	return nil
}

func checkLimits(q ci.Quota, maxQueued int) error {
	if q.Running < 0 || q.MilliCPU < 0 || q.Memory < 0 || maxQueued < 0 {
		return ci.FieldErrorf(ci.Invalid, "quota", "a limit cannot be negative; 0 removes it")
	}
	return nil
}

func describeLimits(q ci.Quota, maxQueued int, stepTime time.Duration) string {
	var parts []string
	if q.Running > 0 {
		parts = append(parts, fmt.Sprintf("%d running steps", q.Running))
	}
	if q.MilliCPU > 0 {
		parts = append(parts, fmt.Sprintf("%g CPUs", float64(q.MilliCPU)/1000))
	}
	if q.Memory > 0 {
		parts = append(parts, fmt.Sprintf("%d MiB", q.Memory>>20))
	}
	if maxQueued > 0 {
		parts = append(parts, fmt.Sprintf("%d waiting steps", maxQueued))
	}
	if stepTime > 0 {
		parts = append(parts, fmt.Sprintf("%s for a step", stepTime))
	}
	if len(parts) == 0 {
		return "the default quota"
	}
	return "at most " + strings.Join(parts, ", ")
}

// UsageOf returns what a tenant's attempts and service instances hold on agents.
func (v *View) UsageOf(tenant ci.TenantID) ci.Quota {
	s, _ := v.t.shares.get(tenant)
	instances, _ := v.t.hosted.get(tenant)
	s.held.MilliCPU += instances.MilliCPU
	s.held.Memory += instances.Memory
	return s.held
}
