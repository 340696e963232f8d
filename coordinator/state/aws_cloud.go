package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[AuditCloudAccess](3) }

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
			a.Buckets = append(a.Buckets, bucketOf(v, d, resource).Name)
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
		env[service.BucketVariable(resource)] = bucketOf(v, d, resource).Name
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
