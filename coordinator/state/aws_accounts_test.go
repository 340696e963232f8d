package state

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

var prodAccount = service.AWSAccount{Role: "arn:aws:iam::210987654321:role/slipway", Region: "eu-west-1"}

func putBeta(account service.AWSAccount) *PutEnvironment {
	return &PutEnvironment{Environment: service.Environment{Name: "beta", AWS: account}}
}

func (w *world) refusesWith(op Op, text string) {
	w.t.Helper()
	err := w.try(op)
	if err == nil || !strings.Contains(err.Error(), text) {
		w.t.Fatalf("%s: got %v, want an error with %q", op.Name(), err, text)
	}
}

func TestBucketsNeverChangeAccountSilently(t *testing.T) {
	w := hostingWorld(t)
	withBucket := service.Config{Replicas: 1, Buckets: []string{"files"}}
	current := func() (env map[string]string, missing []service.Bucket) {
		v := w.s.View()
		d := v.Deployment(apiKey, v.Service(apiKey).Current)
		return v.DeploymentEnv(d), v.MissingBuckets(d)
	}
	leaving := func(account service.AWSAccount) *PutEnvironment {
		op := putBeta(account)
		op.LeaveBuckets = true
		return op
	}
	w.deploy("first", withBucket)
	w.must(&RecordBucket{Tenant: "shop", Environment: "beta", Resource: "files"})
	original, _ := current()
	w.refusesWith(leaving(prodAccount), "service beta/api uses buckets in the cluster's own account")

	w.deploy("without", service.Config{Replicas: 1})
	w.refusesWith(putBeta(prodAccount), "--aws-leave-buckets")
	w.must(leaving(prodAccount))
	w.deploy("moved", withBucket)
	// A bucket that the leader created before the change is not the new one.
	w.must(&RecordBucket{Tenant: "shop", Environment: "beta", Resource: "files"})
	env, missing := current()
	if len(missing) != 1 || missing[0].Location != prodAccount.Location() || env["AWS_REGION"] != "eu-west-1" {
		t.Fatalf("after the change, %+v is missing and the variables are %v", missing, env)
	}
	if env["SLIPWAY_BUCKET_FILES"] == original["SLIPWAY_BUCKET_FILES"] {
		t.Error("both accounts would need the same bucket name")
	}
	w.must(&RecordBucket{Tenant: "shop", Environment: "beta", Resource: "files", Location: prodAccount.Location()})

	before := w.s.View().Route(apiKey).CloudAccess
	w.must(putBeta(service.AWSAccount{Role: prodAccount.Role + "-2", Region: prodAccount.Region}))
	if w.s.View().Route(apiKey).CloudAccess == before {
		t.Error("another role of the account does not renew the credentials")
	}

	w.deploy("without-again", service.Config{Replicas: 1})
	w.must(leaving(service.AWSAccount{}))
	w.deploy("back", withBucket)
	env, missing = current()
	if len(missing) > 0 || env["SLIPWAY_BUCKET_FILES"] != original["SLIPWAY_BUCKET_FILES"] {
		t.Errorf("changing back does not find the old bucket: %v, missing %+v", env, missing)
	}
}

func TestRecreatedEnvironmentKeepsItsAccount(t *testing.T) {
	w := hostingWorld(t)
	w.must(putBeta(prodAccount))
	w.must(&RecordBucket{Tenant: "shop", Environment: "beta", Resource: "files", Location: prodAccount.Location()})
	w.must(&RemoveEnvironment{Environment: "beta"})
	create := putBeta(service.AWSAccount{})
	create.Create = true
	w.refusesWith(create, "is in account 210987654321 (eu-west-1)")
	create.Environment.AWS = prodAccount
	w.must(create)
}

func TestStackHasItsEnvironmentsAccountAndValues(t *testing.T) {
	w := hostingWorld(t)
	w.must(putBeta(prodAccount))
	kind := service.ResourceType{Name: "db", Template: "Resources: {}", Limit: 1, Fixed: map[string]string{"Group": "dev", "Size": "1"}}
	kind.FixedIn = map[string]map[string]string{"absent": {"Group": "x"}}
	w.fails(&PublishResourceType{Type: kind}, ci.NotFound)
	kind.FixedIn = map[string]map[string]string{"beta": {"Group": "own"}}
	w.must(&PublishResourceType{Type: kind})
	request := service.StackRequest{Name: "orders", Type: "db"}
	w.must(releaseOf("r", "shop", "api", service.Config{Stacks: []service.StackRequest{request}}))
	w.must(&StartDeployment{ID: "d", Key: apiKey, Kind: service.KindDeploy, Release: "r"})
	w.must(&ChangeStack{Key: apiKey, Deployment: 1, Resource: "orders"})

	stack := *StacksOf(w.s.View()).All()[0]
	fixed := stack.Change.Type.Fixed
	if stack.Location != prodAccount.Location() || fixed["Group"] != "own" || fixed["Size"] != "1" {
		t.Fatalf("the stack is in %s with %v", stack.Location, fixed)
	}
	stack.Created, stack.Applied, stack.Change = true, stack.Change.Type.Digest(nil), nil
	w.must(&RecordStack{Stack: stack})
	if !StacksOf(w.s.View()).Ready(w.s.View().Deployment(apiKey, 1), request) {
		t.Error("the stack is not ready after its change")
	}
	w.refusesWith(putBeta(service.AWSAccount{Role: prodAccount.Role, Region: "eu-north-1"}), "resource beta/api/orders is in account 210987654321")
	if checkAccountUnused(w.s.View(), w.s.View().Environment("beta")) == nil {
		t.Error("the environment could be removed while its account has a stack")
	}
}

func TestAccountRoleIsNeverBoundToATenant(t *testing.T) {
	for name, other := range map[string]service.Environment{
		"as a tenant's role":         {Name: "dev", Roles: map[ci.TenantID]string{"shop": prodAccount.Role}},
		"as a service's role":        {Name: "dev", ServiceRoles: map[string]string{"shop/api": prodAccount.Role}},
		"with another path and case": {Name: "dev", Roles: map[ci.TenantID]string{"shop": "arn:aws:iam::210987654321:role/x/Slipway"}},
	} {
		t.Run(name, func(t *testing.T) {
			bind := &PutEnvironment{Environment: other, Create: true}
			for _, order := range [][2]Op{{putBeta(prodAccount), bind}, {bind, putBeta(prodAccount)}} {
				w := hostingWorld(t)
				w.must(order[0])
				w.refusesWith(order[1], "reaches the resources of all tenants")
			}
		})
	}
}

func TestServiceRoleTakesPrecedence(t *testing.T) {
	const tenantRole, ownRole = "arn:aws:iam::1:role/shop", "arn:aws:iam::210987654321:role/api"
	for name, c := range map[string]struct{ owner, role, externalID string }{
		"its own":                       {"shop/api", ownRole, "slipway:service:beta/shop/api"},
		"another service's":             {"shop/web", tenantRole, ""},
		"another tenant's of that name": {"bank/api", tenantRole, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := hostingWorld(t)
			w.deploy("r", service.Config{Replicas: 1})
			w.must(&PutEnvironment{Environment: service.Environment{
				Name: "beta", Roles: map[ci.TenantID]string{"shop": tenantRole}, ServiceRoles: map[string]string{c.owner: ownRole},
			}})
			access := w.s.View().CloudAccess(apiKey)
			if access.Role != c.role || access.ExternalID != c.externalID {
				t.Errorf("the service has %+v", access)
			}
		})
	}
}
