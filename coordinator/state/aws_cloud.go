package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[RecordBucket](3)
	addOp[AuditCloudAccess](3)
}

var bucketTable = register(tableSpec[string, *service.Bucket]{
	name: "bucket", field: func(t *tables) **table[string, *service.Bucket] { return &t.buckets },
	less: cmp.Less[string], key: func(b *service.Bucket) string { return b.Name },
	indexes: indexed(func(b *service.Bucket, emit func(string)) { emit(join(string(b.Tenant), b.Name)) }),
})

const bucketsByTenant = 0 // tenant, name

// RecordBucket records that the leader has created a resource's bucket.
type RecordBucket struct {
	Tenant      ci.TenantID
	Environment string
	Resource    string
	Location    service.AWSLocation `json:",omitzero"`
}

// Name returns "bucket.create".
func (*RecordBucket) Name() string { return "bucket.create" }

func (o *RecordBucket) apply(x *tx) error {
	v := x.view()
	if v.Tenant(o.Tenant) == nil {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", o.Tenant)
	}
	b := v.bucketAt(o.Location, o.Tenant, o.Environment, o.Resource)
	if _, exists := x.t.buckets.get(b.Name); exists {
		return nil
	}
	b.CreatedAt = x.stamp.Wall
	x.t.buckets.put(b.Name, &b)
	for _, s := range v.ServicesOf(o.Tenant) {
		if s.Key.Environment == o.Environment && s.Target != 0 {
			x.changes.touchService(s.Key) // its rollout may be waiting
		}
	}
	after := fmt.Sprintf("%s in %s: %s", o.Resource, o.Environment, b.Name)
	if b.Location.Account != "" {
		after += " in " + b.Location.String()
	}
	x.record(ci.AuditEntry{Tenant: o.Tenant, After: after}, true)
	return nil
}

// AuditCloudAccess records that an agent receives a service's cloud credentials.
type AuditCloudAccess struct{ Access service.CloudAccess }

// Name returns "cloud.credentials".
func (*AuditCloudAccess) Name() string { return "cloud.credentials" }

func (o *AuditCloudAccess) apply(x *tx) error {
	a := &o.Access
	text := a.Key.String()
	if a.Role != "" {
		text += ", role " + a.Role
	} else if a.Account.Role != "" {
		text += ", through " + a.Account.Role
	}
	if len(a.Buckets) > 0 {
		text += ", buckets " + strings.Join(a.Buckets, " ")
	}
	for _, g := range a.Grants {
		text += ", resources " + strings.Join(g.Resources, " ")
	}
	x.record(ci.AuditEntry{Tenant: a.Tenant, After: text}, true)
	return nil
}

func (v *View) bucket(tenant ci.TenantID, environment, resource string) service.Bucket {
	return v.bucketAt(AWSAccountOf(v, environment).Location(), tenant, environment, resource)
}

func (v *View) bucketAt(at service.AWSLocation, tenant ci.TenantID, environment, resource string) service.Bucket {
	name := service.BucketName(at.BucketPrefix(v.Cluster().ID, tenant, environment), resource)
	return service.Bucket{Name: name, Tenant: tenant, Environment: environment, Resource: resource, Location: at}
}

// MissingBuckets returns the buckets of a deployment that have not been created yet.
func (v *View) MissingBuckets(d *service.Deployment) (missing []service.Bucket) {
	for _, resource := range d.Config.Buckets {
		b := v.bucket(d.Tenant, d.Key.Environment, resource)
		if _, exists := v.t.buckets.get(b.Name); !exists {
			missing = append(missing, b)
		}
	}
	return missing
}

// BucketCount returns how many buckets a tenant has.
func (v *View) BucketCount(tenant ci.TenantID) (n int) {
	v.t.buckets.indexes[bucketsByTenant].ascend(string(tenant)+sep, func(string) bool { n++; return true })
	return n
}

// CloudAccess returns what a service may access: its own or its tenant's role in the environment,
// and the buckets and stacks of its active deployments and of those that still have instances.
func (v *View) CloudAccess(k service.Key) service.CloudAccess {
	a := service.CloudAccess{Key: k}
	s, env := v.Service(k), v.Environment(k.Environment)
	if s == nil || env == nil || k.Resource() != "" {
		return a
	}
	a.Tenant, a.Account = s.Tenant, env.AWS
	a.Role, a.ExternalID = env.RoleOf(s.Tenant, k.Service)
	for _, d := range liveDeployments(v, s) {
		for _, resource := range d.Config.Buckets {
			a.Buckets = append(a.Buckets, v.bucket(s.Tenant, k.Environment, resource).Name)
		}
		for _, stack := range StacksOf(v).of(d) {
			a.Grants = append(a.Grants, stack.Grants...)
		}
	}
	slices.Sort(a.Buckets)
	a.Buckets, a.Grants = slices.Compact(a.Buckets), service.MergeGrants(a.Grants)
	return a
}

// liveDeployments returns a service's active deployments, and those that still have instances.
func liveDeployments(v *View, s *service.Service) (live []*service.Deployment) {
	numbers := []int{s.Current, s.Target}
	for i := range s.Instances {
		numbers = append(numbers, s.Instances[i].Deployment)
	}
	slices.Sort(numbers)
	for _, number := range slices.Compact(numbers) {
		if d := v.Deployment(s.Key, number); d != nil {
			live = append(live, d)
		}
	}
	return live
}

// addCloudEnv names a deployment's buckets, and points AWS SDKs to the credentials endpoint.
func (v *View) addCloudEnv(env map[string]string, d *service.Deployment) {
	for _, resource := range d.Config.Buckets {
		env[service.BucketVariable(resource)] = v.bucket(d.Tenant, d.Key.Environment, resource).Name
	}
	StacksOf(v).addEnv(env, d)
	e := cmp.Or(v.Environment(d.Key.Environment), &service.Environment{})
	role, _ := e.RoleOf(d.Tenant, d.Key.Service)
	if len(d.Config.Buckets) > 0 || role != "" {
		env[service.CredentialsVariable] = service.CredentialsPath
	}
	if e.AWS.Region != "" && env[service.CredentialsVariable] != "" {
		env["AWS_REGION"] = cmp.Or(env["AWS_REGION"], env["AWS_DEFAULT_REGION"], e.AWS.Region)
	}
}
