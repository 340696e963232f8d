package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[PutEnvironment](3)
	addOp[RemoveEnvironment](3)
}

// MaxEnvironments is the maximum number of environments in a cluster.
const MaxEnvironments = 100

// PutEnvironment creates an environment or replaces its settings. An empty pool list or domain
// gets its default. The API always sets the tier; an empty one, which released logs have, is development.
type PutEnvironment struct {
	Environment service.Environment
	Create      bool
	// LeaveBuckets allows a change of the AWS account or region although unused buckets stay behind.
	LeaveBuckets bool `json:",omitempty"`
}

// Name returns "environment.put".
func (*PutEnvironment) Name() string { return "environment.put" }

var domainName = lazyregexp.New(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.){0,10}[a-z]([a-z0-9-]{0,61}[a-z0-9])?$`)

func (o *PutEnvironment) apply(x *tx) error {
	e := o.Environment
	e.Tier, e.Domain = cmp.Or(e.Tier, service.TierDevelopment), cmp.Or(strings.ToLower(e.Domain), e.Name+".localhost")
	if e.Pools = slices.Compact(slices.Sorted(slices.Values(e.Pools))); len(e.Pools) == 0 {
		e.Pools = []string{ci.DefaultPool}
	}
	if err := x.checkEnvironment(&e); err != nil {
		return err
	}
	err := x.checkAWS(&e, o.LeaveBuckets)
	if err != nil {
		return err
	}
	entry := ci.AuditEntry{Action: "environment.create", After: describeEnvironment(&e)}
	old, exists := x.t.environments.get(e.Name)
	switch {
	case exists && o.Create && describeEnvironment(old) == entry.After:
		return nil
	case exists && o.Create:
		return ci.FieldErrorf(ci.Conflict, "environment", "environment %s already exists; change it with `slipway env set %[1]s`", e.Name)
	case exists:
		e.CreatedAt, entry.Action, entry.Before = old.CreatedAt, "environment.set", describeEnvironment(old)
	case !o.Create:
		return noEnvironment(e.Name)
	case x.t.environments.len() >= MaxEnvironments:
		return ci.Errorf(ci.Exhausted, "the cluster has reached the limit of %d environments", MaxEnvironments)
	default:
		e.CreatedAt = x.stamp.Wall
	}
	x.announceNetworks(func() { x.t.environments.put(e.Name, &e) })
	x.record(entry, false)
	return nil
}

func noEnvironment(name string) error {
	return ci.FieldErrorf(ci.NotFound, "environment", "there is no environment %q; an administrator can create it with `slipway env create`", name)
}

func (x *tx) checkEnvironment(e *service.Environment) error {
	if err := service.CheckName("environment", e.Name); err != nil {
		return err
	}
	if !slices.Contains([]service.Tier{service.TierDevelopment, service.TierStaging, service.TierProduction}, e.Tier) {
		return ci.FieldErrorf(ci.Invalid, "tier", "unknown tier %q; use development, staging or production", e.Tier)
	}
	if !domainName.MatchString(e.Domain) {
		return ci.FieldErrorf(ci.Invalid, "domain", "%q is not a domain name such as beta.example.com", e.Domain)
	}
	if e.Reserved && e.HasPool(ci.DefaultPool) {
		return ci.FieldErrorf(ci.Invalid, "pools", "cannot reserve the default pool, which runs the builds; create another with `slipway pool create`")
	}
	for _, name := range e.Pools {
		switch p := x.t.pool(name); {
		case p == nil:
			return ci.FieldErrorf(ci.NotFound, "pools", "there is no pool %q", name)
		case p.Isolated:
			return ci.FieldErrorf(ci.Invalid, "pools", "pool %s belongs to a self-service tenant, whose hosts must not carry other tenants' traffic", name)
		}
	}
	for _, other := range x.view().Environments() {
		if other.Name == e.Name {
			continue
		}
		if other.Domain == e.Domain {
			return ci.FieldErrorf(ci.Conflict, "domain", "environment %s already uses the domain %s", other.Name, e.Domain)
		}
		if i := slices.IndexFunc(e.Pools, other.HasPool); i >= 0 && (e.Reserved || other.Reserved) {
			return ci.FieldErrorf(ci.Conflict, "pools", "environment %s uses pool %s, and a reserved pool serves only one environment", other.Name, e.Pools[i])
		}
	}
	for _, volume := range x.view().volumesAt(e.Name + "/") {
		if a, ok := x.t.agents.get(volume.Agent); ok && !e.HasPool(a.Pool) {
			return ci.FieldErrorf(ci.Conflict, "pools", "pool %s must stay in environment %s: agent %s holds volume %s of service %s",
				cmp.Or(a.Pool, ci.DefaultPool), e.Name, a.Name, volume.Name, volume.Key.Service)
		}
	}
	return nil
}

func describeEnvironment(e *service.Environment) string {
	text := fmt.Sprintf("%s: tier %s, domain %s, pools %s", e.Name, e.Tier, e.Domain, strings.Join(e.Pools, " "))
	if e.Reserved {
		text += " (reserved)"
	}
	if e.ExternalTLS {
		text += ", external TLS"
	}
	if c := e.Certificate; c != nil {
		text += fmt.Sprintf(", certificate for %s until %s", strings.Join(c.Names, " "), c.NotAfter.UTC().Format("2006-01-02"))
	}
	for _, tenant := range slices.Sorted(maps.Keys(e.Roles)) {
		text += fmt.Sprintf(", role %s for %s", e.Roles[tenant], tenant)
	}
	return text + describeAWS(e)
}

// RemoveEnvironment removes an environment that has no services and no volumes,
// and its secrets.
type RemoveEnvironment struct{ Environment string }

// Name returns "environment.remove".
func (*RemoveEnvironment) Name() string { return "environment.remove" }

func (o *RemoveEnvironment) apply(x *tx) error {
	v := x.view()
	e := v.Environment(o.Environment)
	if e == nil {
		return noEnvironment(o.Environment)
	}
	err := checkEnvironmentEmpty(v, e.Name)
	if err != nil {
		return err
	}
	err = checkAccountUnused(v, e)
	if err != nil {
		return err
	}
	for _, t := range v.Tenants() {
		for _, s := range v.Secrets(t.ID, ci.EnvironmentSecret(e.Name)) {
			x.removeSecret(s)
		}
	}
	x.forgetStages(e.Name)
	x.forgetHoldings(func(k service.Key) bool { return k.Environment == e.Name })
	x.forgetCertificates(e.Name)
	x.t.environments.delete(e.Name)
	x.record(ci.AuditEntry{Before: describeEnvironment(e)}, false)
	return nil
}

// checkEnvironmentEmpty returns an error that names the services and volumes of an environment, if it has any.
func checkEnvironmentEmpty(v *View, name string) error {
	var services, volumes, reasons []string
	for _, s := range v.Services() {
		if s.Key.Environment == name {
			services = append(services, fmt.Sprintf("service %s of tenant %s", s.Key.Service, s.Tenant))
		}
	}
	services = slices.Compact(services) // a service's sandboxes have its name
	for _, volume := range v.volumesAt(name + "/") {
		volumes = append(volumes, fmt.Sprintf("volume %s of service %s", volume.Name, volume.Key.Service))
	}
	if len(services) == 1 {
		reasons = append(reasons, services[0]+" is deployed there; remove it with `slipway service rm`")
	} else if len(services) > 1 {
		reasons = append(reasons, abridged(services)+" are deployed there; remove them with `slipway service rm`")
	}
	if len(volumes) > 0 {
		reasons = append(reasons, "it holds "+abridged(volumes)+"; delete each with `slipway volume rm`")
	}
	if len(reasons) == 0 {
		return nil
	}
	return ci.Errorf(ci.Conflict, "cannot remove environment %s: %s", name, strings.Join(reasons, "; "))
}
