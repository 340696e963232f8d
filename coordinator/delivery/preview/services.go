package preview

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func (d *diff) addService(s *service.Service, effect state.Effect, format string, args ...any) {
	d.add(s.Tenant, effect, "service", s.Key.String(), format, args...)
}

func (d *diff) services() {
	for _, old := range d.before.Services() {
		s := d.after.Service(old.Key)
		switch {
		case old.Removing:
		case s == nil || s.Removing:
			d.addService(old, state.EffectEnds, "it is stopped and removed")
		case s.Key.Resource() != "": // a database follows the settings of its service
			d.placement(s)
		default:
			d.placement(s)
			d.egress(s)
			d.publicNames(old, s)
			d.nextDeployment(s)
			d.governance(s)
		}
	}
}

func (d *diff) egress(s *service.Service) {
	cuts, restored := state.CompareCuts(state.EgressCuts(d.before, s.Key), state.EgressCuts(d.after, s.Key))
	for _, cut := range cuts {
		d.addService(s, state.EffectBreaks, "%s", cut)
	}
	if len(restored) > 0 {
		d.addService(s, state.EffectChanges, "no policy cuts %s any more", listOrNone(restored))
	}
}

func (d *diff) publicNames(old, s *service.Service) {
	before := cmp.Or(d.before.Route(s.Key), &service.Route{}).Hosts
	after := cmp.Or(d.after.Route(s.Key), &service.Route{}).Hosts
	lost := without(before, after)
	if len(lost) > 0 {
		d.addService(s, state.EffectBreaks, "it no longer answers at %s", listOrNone(lost))
	}
	gained := without(after, before)
	if len(gained) > 0 {
		d.addService(s, state.EffectChanges, "it answers at %s", listOrNone(gained))
	}
	insecure := without(httpsNames(d.before, old, d.now), slices.Concat(httpsNames(d.after, s, d.now), lost))
	if len(insecure) > 0 {
		d.addService(s, state.EffectBreaks, "it has no HTTPS at %s until another certificate covers that", listOrNone(insecure))
	}
}

func httpsNames(v *state.View, s *service.Service, now time.Time) (hosts []string) {
	for _, name := range state.HTTPSOf(v).Names(s, now) {
		covered := name.Certificate != nil || name.Shared || name.External
		if covered && !slices.Contains(hosts, name.Host) {
			hosts = append(hosts, name.Host)
		}
	}
	return hosts
}

// nextDeployment compares what deploying the service's release again would do.
func (d *diff) nextDeployment(s *service.Service) {
	current := d.after.Deployment(s.Key, cmp.Or(s.Current, s.Target))
	if current == nil {
		return
	}
	if s.Current != 0 && d.becomesBlocked(current.Release) {
		d.addService(s, state.EffectStays, "it keeps running the blocked release; see `slipway rollback`")
	}
	op := &state.StartDeployment{Key: s.Key, Kind: service.KindDeploy, Release: current.Release, Supersede: true}
	before, refusedBefore := d.before.PlanDeployment(op)
	after, refusal := d.after.PlanDeployment(op)
	sameRefusal := refusal != nil && refusedBefore != nil && refusal.Error() == refusedBefore.Error()
	switch {
	case sameRefusal:
	case refusal != nil:
		d.addService(s, state.EffectBreaks, "its next deployment is refused: %s", refusal)
	case refusedBefore != nil:
		d.addService(s, state.EffectChanges, "its release can be deployed again")
	default:
		for _, secret := range without(after.Secrets, before.Secrets) {
			d.addService(s, state.EffectChanges, "its next deployment or restart falls back to %s", secret.ID)
		}
	}
}

// governance compares the policies that gate a service, and its IAM role.
func (d *diff) governance(s *service.Service) {
	before := promotionPolicies(d.before, s)
	after := promotionPolicies(d.after, s)
	if !slices.Equal(before, after) {
		d.addService(s, state.EffectChanges, "the policies of its promotions change from %s to %s", listOrNone(before), listOrNone(after))
	}
	oldRole := cmp.Or(d.before.CloudAccess(s.Key).Role, "none")
	role := cmp.Or(d.after.CloudAccess(s.Key).Role, "none")
	if role != oldRole {
		d.addService(s, state.EffectChanges, "its IAM role changes from %s to %s", oldRole, role)
	}
}

func promotionPolicies(v *state.View, s *service.Service) (names []string) {
	e := v.Environment(s.Key.Environment)
	for _, p := range v.Policies(s.Tenant) {
		gates := p.Promote != nil || p.BreakGlass != nil
		if gates && p.Selects(s.Tenant, s.Key.Service, e.Name, string(e.Tier)) {
			names = append(names, p.String())
		}
	}
	return names
}

// placement lists a service that has instances on hosts that leave its environment. It does not check the capacity of the others.
func (d *diff) placement(s *service.Service) {
	var leaving []string
	for _, in := range s.Instances {
		if in.Want == service.WantRun && d.leaves(in.Agent, s.Key) {
			leaving = append(leaving, d.before.Agent(in.Agent).Name)
		}
	}
	if len(leaving) == 0 {
		return
	}
	slices.Sort(leaving)
	hosts := listOrNone(slices.Compact(leaving))
	pinned := slices.ContainsFunc(d.after.VolumesOf(s.Key), func(v *service.Volume) bool { return v.Current() && d.leaves(v.Agent, s.Key) })
	hasOther := slices.ContainsFunc(d.after.Agents(), func(a *ci.Agent) bool {
		return a.TakesWork() && d.after.Host(a.ID) != nil && inEnvironment(d.after, a.ID, s.Key)
	})
	switch {
	case pinned:
		d.addService(s, state.EffectBreaks, "its environment loses %s, which has its data; first run `slipway agent drain --move-data`", hosts)
	case !hasOther:
		d.addService(s, state.EffectBreaks, "its environment loses %s, and has no other host for its instances", hosts)
	default:
		d.addService(s, state.EffectChanges, "its instances on %s are replaced on other hosts", hosts)
	}
}

func (d *diff) leaves(host ci.AgentID, k service.Key) bool {
	return inEnvironment(d.before, host, k) && !inEnvironment(d.after, host, k)
}

func inEnvironment(v *state.View, host ci.AgentID, k service.Key) bool {
	a := v.Agent(host)
	return a != nil && a.State != ci.AgentGone && v.Environment(k.Environment).HasPool(a.Pool)
}
