package awscheck

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/aws/stacks"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	clusterScope = "cluster"
	coordinators = "the coordinators"
	// probeName is the tenant and service in whose name probes are used.
	probeName = "doctor"
)

// site is an account in which services get buckets and stacks.
type site struct {
	scope       string
	environment string // probeName for the cluster's account
	account     service.AWSAccount
	// manager creates resources, and services use them as user.
	manager, user string
	// prefix starts the names of its probes. Policies for services' resources match it, but no such resource has it.
	prefix string
}

func (c *Checker) siteOf(v *state.View, e *service.Environment) site {
	s := site{scope: clusterScope, environment: probeName, manager: coordinators, user: c.cfg.BucketRole}
	if e != nil {
		s = site{scope: "environment " + e.Name, environment: e.Name, account: e.AWS, manager: e.AWS.Role, user: e.AWS.Role}
	}
	if s.user == "" {
		s.user = "store.bucket_role"
	}
	prefix := s.account.Location().BucketPrefix(v.Cluster().ID, probeName, s.environment)
	s.prefix = strings.Replace(prefix, "slipway-svc-", "slipway-svc-doctor-", 1)
	return s
}

// plan lists the tasks for what is configured. It calls nothing.
func (c *Checker) plan(v *state.View) []*task {
	tasks := []*task{
		{scope: clusterScope, check: "store", identity: coordinators, run: c.tryStore},
		{scope: clusterScope, check: "agents", identity: coordinators, run: c.tryAgents},
	}
	environments := v.Environments()
	usesCluster := slices.ContainsFunc(environments, func(e *service.Environment) bool { return e.AWS.Role == "" })
	if usesCluster || len(environments) == 0 {
		tasks = append(tasks, c.planSite(v, c.siteOf(v, nil))...)
	}
	for _, e := range environments {
		if e.AWS.Role != "" {
			tasks = append(tasks, c.planSite(v, c.siteOf(v, e))...)
		}
		tasks = append(tasks, c.planRoles(e)...)
	}
	for _, tenant := range v.Tenants() {
		for _, s := range v.Secrets(tenant.ID, ci.SecretRegistry) {
			if s.Role != "" {
				run := func(ctx context.Context, t *task) { c.tryRegistry(ctx, t, s) }
				tasks = append(tasks, &task{scope: "tenant " + string(tenant.ID), check: s.ID.String(), identity: coordinators, run: run})
			}
		}
	}
	return append(tasks, c.planGroups(v)...)
}

func (c *Checker) planSite(v *state.View, s site) (tasks []*task) {
	add := func(check string, run func(context.Context, *task)) {
		tasks = append(tasks, &task{scope: s.scope, check: check, identity: s.manager, run: run})
	}
	if s.account.Role != "" {
		add("account", func(ctx context.Context, t *task) { c.tryAccount(ctx, t, s) })
	}
	add("buckets", func(ctx context.Context, t *task) { c.tryBucket(ctx, t, s) })
	types := state.StacksOf(v).Types()
	probed := map[string]bool{}
	for _, kind := range types {
		probe, ok := stacks.ProbeOf(kind)
		switch {
		case !ok:
			add("type "+kind.Name, func(_ context.Context, t *task) { reportUntriedType(t, kind) })
		case !probed[probe.Kind]: // a template can be published under several names
			probed[probe.Kind] = true
			add("type "+kind.Name, func(ctx context.Context, t *task) { c.tryStack(ctx, t, s, probe) })
		}
	}
	if len(types) > 0 && len(probed) == 0 {
		add("stacks", func(ctx context.Context, t *task) { c.tryStack(ctx, t, s, stacks.EmptyProbe()) })
	}
	return tasks
}

func (c *Checker) planRoles(e *service.Environment) (tasks []*task) {
	add := func(check string, access service.CloudAccess) {
		access.Account = e.AWS
		run := func(ctx context.Context, t *task) { c.tryServiceRole(ctx, t, access) }
		tasks = append(tasks, &task{scope: "environment " + e.Name, check: check, identity: coordinators, run: run})
	}
	key := service.Key{Environment: e.Name, Service: probeName}
	for _, tenant := range slices.Sorted(maps.Keys(e.Roles)) {
		add("role of "+string(tenant), service.CloudAccess{Key: key, Tenant: tenant, Role: e.Roles[tenant]})
	}
	for _, owner := range slices.Sorted(maps.Keys(e.ServiceRoles)) {
		tenant, name, _ := strings.Cut(owner, "/")
		// A trust policy can test the session name, so this uses the service's.
		access := service.CloudAccess{Key: service.Key{Environment: e.Name, Service: name}, Tenant: ci.TenantID(tenant)}
		access.Role, access.ExternalID = e.RoleOf(access.Tenant, name)
		add("role of "+owner, access)
	}
	return tasks
}

// actAsService gets the session of a service with the given resources. It changes the task's identity.
func (c *Checker) actAsService(ctx context.Context, t *task, s site, buckets []string, grants []service.Grant) objectstore.Credentials {
	var session objectstore.Credentials
	t.identity = coordinators
	t.require(assumeRole, s.user, func() error {
		key := service.Key{Environment: s.environment, Service: probeName}
		issued, err := c.cfg.IssueToService(ctx, service.CloudAccess{Key: key, Tenant: probeName, Account: s.account, Buckets: buckets, Grants: grants})
		if err == nil {
			session = objectstore.Credentials{AccessKeyID: issued.AccessKeyID, SecretAccessKey: issued.SecretAccessKey, SessionToken: issued.SessionToken}
		}
		return err
	})
	t.identity = s.user
	return session
}

func (c *Checker) regionOf(s site) string {
	if s.account.Role == "" {
		return c.cfg.AWS.Region()
	}
	return s.account.Region
}
