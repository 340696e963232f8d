package state

import (
	"cmp"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// An instance without limits would escape a quota. Under one it gets these.
	defaultInstanceCPU    = 250
	defaultInstanceMemory = 256 << 20
	// MaxSandboxes is the maximum number of sandboxes of one tenant.
	MaxSandboxes = 200
)

// PlanDeployment returns the deployment that an op would start, without its
// number and times, or the reason why the state would refuse it.
func (v *View) PlanDeployment(o *StartDeployment) (*service.Deployment, error) {
	if v.Environment(o.Key.Environment) == nil {
		return nil, noEnvironment(o.Key.Environment)
	}
	if err := CheckNotCompanion(o.Key); err != nil && o.Kind != service.KindRestart {
		return nil, err
	}
	if err := checkNoHandover(v, o.Key); err != nil {
		return nil, err
	}
	if o.Key.Sandbox != "" {
		if err := service.CheckName("sandbox", o.Key.Sandbox); err != nil {
			return nil, err
		}
	}
	s := v.Service(o.Key)
	if s == nil {
		s = &service.Service{Key: o.Key}
	}
	switch {
	case s.Removing:
		return nil, ci.Errorf(ci.Conflict, "service %s is being removed; try again when it is gone", o.Key)
	case s.Target != 0 && !o.Supersede:
		return nil, ci.Errorf(ci.Conflict, "deployment %d of %s is still rolling out; wait for it to end", s.Target, o.Key)
	}
	d, err := v.describeDeployment(o, s)
	if err != nil {
		return nil, err
	}
	if current := v.Deployment(s.Key, s.Current); current != nil {
		d.ResetsScale = d.Config.Replicas != current.Config.Replicas || len(d.Config.Volumes) > 0 && s.Scale != nil && *s.Scale > 1 ||
			d.Config.Autoscale != current.Config.Autoscale
	}
	quota := v.Tenant(d.Tenant).Quota
	if d.Config.Resources.MilliCPU == 0 {
		d.Config.Resources.MilliCPU = min(quota.MilliCPU, defaultInstanceCPU)
	}
	if d.Config.Resources.Memory == 0 {
		d.Config.Resources.Memory = min(quota.Memory, defaultInstanceMemory)
	}
	if err := v.admitReplicas(d, startingReplicas(v, s, d)); err != nil {
		return nil, err
	}
	return d, cmp.Or(v.admitNames(d), v.admitCalls(d), v.admitOwned(d), StacksOf(v).admit(d), DataOf(v).admit(d), admitEgress(v, d))
}

// describeDeployment selects the release, configuration and secret versions.
func (v *View) describeDeployment(o *StartDeployment, s *service.Service) (*service.Deployment, error) {
	d := &service.Deployment{ID: o.ID, Key: o.Key, Kind: o.Kind, KeepFailed: o.KeepFailed, Note: ci.Cut(o.Note, service.MaxMessage), Phase: service.PhasePulling}
	var from *service.Deployment
	switch o.Kind {
	case service.KindDeploy:
		d.Release = o.Release
	case service.KindRestart:
		if from = v.Deployment(s.Key, s.Current); from == nil {
			return nil, ci.Errorf(ci.Conflict, "cannot restart %s: no deployment has succeeded there", o.Key)
		}
	case service.KindRollback:
		if from = v.Deployment(s.Key, o.Restores); o.Restores == 0 {
			from = v.RollbackTarget(s.Key)
		}
		if from == nil || from.Phase != service.PhaseSucceeded {
			return nil, ci.FieldErrorf(ci.NotFound, "deployment", "cannot roll back %s: there is no such earlier successful deployment; see `slipway service history`", o.Key)
		}
		d.Restores = from.Number
	default:
		return nil, ci.Errorf(ci.Invalid, "unknown kind of deployment %q", o.Kind)
	}
	if from != nil {
		d.Release, d.Config, d.Secrets, d.Verification = from.Release, from.Config, from.Secrets, from.Verification
	}
	if current := v.Deployment(s.Key, s.Current); current != nil && o.Kind == service.KindRollback && v.Level() >= dataLevel {
		d.Config.Backups = keptBackups(&d.Config, &current.Config)
	}
	r := v.Release(d.Release)
	if r == nil || r.Service != o.Key.Service {
		return nil, ci.FieldErrorf(ci.NotFound, "release", "service %s has no release %s", o.Key.Service, d.Release)
	}
	err := cmp.Or(CheckNotRetired(v, r.Tenant, r.Service), CheckNotDeleted(r))
	if err != nil {
		return nil, err
	}
	if d.Tenant = r.Tenant; v.Tenant(d.Tenant) == nil {
		return nil, ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", d.Tenant)
	}
	if from == nil {
		d.Config = r.File.For(o.Key.Environment).Config
		if o.Key.Sandbox != "" { // the sandboxes of one service cannot share these
			d.Config.Hosts, d.Config.HostPatterns, d.Config.PublicPort = nil, nil, 0
		}
	}
	if d.Config.Workflow != "" {
		d.Phase = service.PhaseWorkflow
	} else if r.Image == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "image", "release %s has no image, and environment %s runs %s as containers", r.Name(), o.Key.Environment, r.Service)
	}
	keepsVersions := o.Kind == service.KindRollback && !o.CurrentSecrets
	if keepsVersions || d.Config.Runs != "" { // a database has only its own password
		d.Secrets, err = RestorableSecrets(v, d)
	} else {
		d.Secrets, err = v.pinSecrets(d, r)
	}
	return d, err
}

// RollbackTarget returns the deployment that a StartDeployment without Restores
// restores, or nil: the newest successful one before the current that did not fail
// verification. It is part of that op and so cannot change. Requests name their
// target, which pipeline.RollbackTarget picks.
func (v *View) RollbackTarget(k service.Key) *service.Deployment {
	s := v.Service(k)
	if s == nil {
		return nil
	}
	if s.Target != 0 {
		return v.Deployment(k, s.Current)
	}
	before := s.Current
	for _, d := range v.Deployments(k) {
		switch {
		case d.Number > before || d.Phase != service.PhaseSucceeded:
		case d.Number == before && d.Kind == service.KindRollback:
			before = d.Restores
		case d.Number < before && d.Verification != service.VerificationFailed:
			return d
		}
	}
	return nil
}

// CheckSecrets returns the error with which a deployment of a release would be refused
// for a secret that is missing or withheld. The release need not be stored.
func CheckSecrets(v *View, r *service.Release, environment string) error {
	key := service.Key{Environment: environment, Service: r.Service}
	_, err := v.pinSecrets(&service.Deployment{Key: key, Tenant: r.Tenant, Config: r.File.For(environment).Config}, r)
	return err
}

// pinSecrets resolves a deployment's secret names.
func (v *View) pinSecrets(d *service.Deployment, r *service.Release) (pinned []service.PinnedSecret, err error) {
	var problems []string
	pin := func(name, remedy string, kinds ...ci.SecretKind) {
		for _, kind := range kinds {
			s := v.Secret(ci.SecretID{Tenant: d.Tenant, Kind: kind, Name: name})
			if s == nil {
				continue
			}
			if !r.Trust.MayRead(s) {
				problems = append(problems, s.ID.String()+" is available only to releases built from a protected ref")
			}
			pinned = append(pinned, service.PinnedSecret{ID: s.ID, Version: s.Version})
			return
		}
		problems = append(problems, ci.SecretID{Kind: kinds[len(kinds)-1], Name: name}.String()+" is missing: add it with `slipway "+remedy+"`")
	}
	for _, name := range d.Config.SecretNames() {
		pin(name, "secret set "+name+" --environment "+d.Key.Environment, SecretKinds(v, r, d.Key.Environment)...)
	}
	for _, name := range d.Config.Registry {
		pin(name, "credential set registry "+name, ci.SecretRegistry)
	}
	if len(problems) > 0 {
		return nil, ci.FieldErrorf(ci.NotFound, ci.FieldSecret, "cannot deploy %s: %s", d.Key, strings.Join(problems, "; "))
	}
	return pinned, nil
}

// admitReplicas checks a number of replicas against the limits and the tenant's
// quota. It refuses what could never run; QuotaWait decides when an instance may start.
func (v *View) admitReplicas(d *service.Deployment, replicas int) error {
	return admitService(v, v.Service(d.Key), d, replicas)
}

// admitService is admitReplicas with the processes scaled as in own, which may be nil.
func admitService(v *View, own *service.Service, d *service.Deployment, replicas int) error {
	switch {
	case d.Config.Workflow != "":
		return nil
	case replicas < 0 || replicas > service.MaxReplicas:
		return ci.FieldErrorf(ci.Invalid, "replicas", "a service has 0 to %d replicas", service.MaxReplicas)
	case replicas > 1 && len(d.Config.Volumes) > 0:
		return ci.FieldErrorf(ci.Invalid, "replicas", "service %s has a volume, so it can have only one replica", d.Key.Service)
	case replicas+processReplicas(own, d) > service.MaxReplicas: // one command must hold all instances
		return ci.FieldErrorf(ci.Invalid, "replicas", "a service has at most %d replicas, including those of its processes", service.MaxReplicas)
	}
	need := fullNeed(own, d, replicas)
	for _, db := range d.Config.Databases {
		if v.Level() >= originLevel && v.Service(d.Key.Companion(db.Name)) == nil { // one that runs is counted below
			need = need.Add(db.Resources)
		}
	}
	cpu, memory := need.MilliCPU, need.Memory
	sandboxes := 0
	for _, s := range v.ServicesOf(d.Tenant) {
		if s.Key == d.Key || s.Removing {
			continue
		}
		if s.Key.Sandbox != "" && s.Key.Resource() == "" && s.Key != d.Key.Owner() {
			sandboxes++
		}
		wanted := v.wanted(s)
		cpu, memory = cpu+wanted.MilliCPU, memory+wanted.Memory
	}
	const remedy = "lower the replicas or resources, or ask an administrator to run `slipway tenant quota`"
	switch quota := v.Tenant(d.Tenant).Quota; {
	case d.Key.Sandbox != "" && sandboxes >= MaxSandboxes:
		return ci.Errorf(ci.Exhausted, "tenant %s has reached the limit of %d sandboxes", d.Tenant, MaxSandboxes)
	case replicas == 0 && need == ci.Resources{}:
	case quota.MilliCPU > 0 && cpu > quota.MilliCPU:
		return ci.FieldErrorf(ci.Invalid, "replicas", "the services of tenant %s would need %g CPUs, and its quota is %g; %s",
			d.Tenant, float64(cpu)/1000, float64(quota.MilliCPU)/1000, remedy)
	case quota.Memory > 0 && memory > quota.Memory:
		return ci.FieldErrorf(ci.Invalid, "replicas", "the services of tenant %s would need %d MiB of memory, and its quota is %d MiB; %s",
			d.Tenant, memory>>20, quota.Memory>>20, remedy)
	}
	return nil
}

// admitNames refuses host names and ports of other services, and peers that a sandbox may not use.
func (v *View) admitNames(d *service.Deployment) error {
	if err := v.admitClaims(d); err != nil {
		return err
	}
	if from := d.Config.PeersFrom; from != "" {
		switch base := v.Environment(from); {
		case base == nil:
			return noEnvironment(from)
		case d.Key.Sandbox == "":
			return ci.FieldErrorf(ci.Invalid, "peers_from", "environment %s holds the sandboxes of pull requests; deploy to another environment", d.Key.Environment)
		case base.Tier == service.TierProduction:
			return ci.FieldErrorf(ci.Forbidden, "peers_from", "a sandbox cannot take its peers from the production environment %s", from)
		}
	}
	if d.Key.Sandbox != "" && v.Environment(d.Key.Environment).Tier == service.TierProduction {
		return ci.Errorf(ci.Forbidden, "the production environment %s cannot hold sandboxes; "+
			"if it is meant for them, an administrator can run `slipway env set %[1]s --tier development`", d.Key.Environment)
	}
	return v.admitChange(d)
}
