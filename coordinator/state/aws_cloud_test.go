package state

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func cloudOps() []Op {
	return []Op{
		&RecordBucket{Tenant: "shop", Environment: "beta", Resource: "uploads"},
		&AuditCloudAccess{Access: service.CloudAccess{Key: apiKey, Tenant: "shop", Role: "arn:aws:iam::1:role/shop", Buckets: []string{"b"}}},
	}
}

func TestCloudAccessFollowsDeploymentsAndRoles(t *testing.T) {
	w := hostingWorld(t)
	state := func() (access, uri string) {
		v := w.s.View()
		return v.Route(apiKey).CloudAccess, v.DeploymentEnv(v.Deployment(apiKey, v.Service(apiKey).Current))[service.CredentialsVariable]
	}
	bind := func(tenant ci.TenantID) {
		w.must(&PutEnvironment{Environment: service.Environment{Name: "beta", Roles: map[ci.TenantID]string{tenant: "arn:aws:iam::1:role/r"}}})
	}
	w.deploy("plain", service.Config{Replicas: 1})
	bind("bank")
	if access, uri := state(); access != "" || uri != "" {
		t.Errorf("a service without resources or role has access %q at %q", access, uri)
	}
	bind("shop")
	withRole, uri := state()
	if withRole == "" || uri != service.CredentialsPath {
		t.Errorf("a service with a role has access %q at %q", withRole, uri)
	}
	w.deploy("bucket", service.Config{Replicas: 1, Buckets: []string{"user-files"}})
	if access, _ := state(); access == withRole {
		t.Error("a new resource does not change the route")
	}
	record := &RecordBucket{Tenant: "shop", Environment: "beta", Resource: "user-files"}
	w.must(record)
	w.must(record)
	w.fails(&RecordBucket{Tenant: "absent", Environment: "beta", Resource: "x"}, ci.NotFound)
	w.deploy("removed", service.Config{Replicas: 1})
	if access, _ := state(); access != withRole || w.s.View().BucketCount("shop") != 1 || w.s.View().BucketCount("bank") != 0 {
		t.Error("removing a resource must end the access and keep the bucket")
	}
}
