package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// operationEventLevel is the log level from which the changes to a service that are no deployment have events.
const operationEventLevel = 6

func (x *tx) hasOperationEvents() bool { return x.t.level.Level >= operationEventLevel }

func (x *tx) announceOperation(e serviceEvent) {
	if x.hasOperationEvents() {
		x.announce(e)
	}
}

// announceScale announces each process whose replicas have changed without a deployment.
func (x *tx) announceScale(old, now *service.Service) {
	if !x.hasOperationEvents() || old.Current != now.Current || old.Last != now.Last {
		return
	}
	sameScale := old.Scale == now.Scale || (old.Scale != nil && now.Scale != nil && *old.Scale == *now.Scale)
	byUser := !sameScale || !maps.Equal(old.ProcessScale, now.ProcessScale)
	if !byUser && maps.Equal(old.Autoscaled, now.Autoscaled) {
		return
	}
	current := x.view().Deployment(now.Key, now.Current)
	if current == nil {
		return
	}
	processes := []string{""}
	for _, p := range current.Config.Processes {
		processes = append(processes, p.Name)
	}
	for _, process := range processes {
		d := current.For(process)
		if old.Replicas(d) == now.Replicas(d) {
			continue
		}
		e := serviceEvent{
			kind: ci.NotifyServiceScaled, key: now.Key, subject: cmp.Or(process, now.Key.Service),
			message: fmt.Sprintf("replicas: from %d to %d", old.Replicas(d), now.Replicas(d)),
		}
		if !byUser {
			e.kind = ci.NotifyServiceAutoscaled
			e.message += prefixed("; ", now.Autoscaled[process].Reason)
		}
		x.announce(e)
	}
}

// announceRemoval announces that a service or one of its databases is being stopped permanently.
func (x *tx) announceRemoval(s *service.Service, reason string) {
	x.announceDatabase(ci.NotifyDatabaseRemoved, s.Key, reason)
	e := serviceEvent{kind: ci.NotifyServiceRemoved, key: s.Key, subject: s.Key.Service, message: reason}
	retirement := x.view().tombstone(s.Tenant, s.Key.Service)
	if retirement != nil {
		e.kind = ci.NotifyServiceRetired
		e.message = retirement.Removal.Note
	}
	x.announceOperation(e)
}

// announceDatabase announces an event of a database as one of its service. It ignores the key of a service,
// and the databases of a removed service, whose own event stays the last.
func (x *tx) announceDatabase(kind ci.NotifyEvent, k service.Key, message string) {
	owner := x.view().Service(k.Owner())
	if k.Resource() != "" && owner != nil && !owner.Removing {
		x.announceOperation(serviceEvent{kind: kind, key: owner.Key, subject: k.Resource(), message: message})
	}
}

func (x *tx) announceVolume(kind ci.NotifyEvent, ref service.VolumeRef, message string) {
	k := ref.Key.Owner()
	if x.view().Service(k) == nil {
		x.announceUndeployed(kind, k, ref.String(), message)
		return
	}
	x.announceOperation(serviceEvent{kind: kind, key: k, subject: ref.String(), message: message})
}

// announceJob leaves out the command of a one-off run, which only the audit log may show.
func (x *tx) announceJob(kind ci.NotifyEvent, k service.Key, job string, run int) {
	x.announceOperation(serviceEvent{kind: kind, key: k, subject: job, message: fmt.Sprint("run ", run)})
}

// announceUndeployed announces an event at a key that has no deployment to name its receivers.
func (x *tx) announceUndeployed(kind ci.NotifyEvent, k service.Key, subject, message string) {
	r := x.view().notifyingRelease(k.Service)
	if r != nil {
		x.announceOperation(serviceEvent{kind: kind, key: k, release: r.ID, subject: subject, message: message})
	}
}

// notifyingRelease returns the release that names a service's receivers where it is not deployed, or nil. That is
// the newest from a protected ref, or without one, the newest that is not from a pull request.
func (v *View) notifyingRelease(name string) *service.Release {
	releases := v.Releases(name)
	i := slices.IndexFunc(releases, func(r *service.Release) bool { return r.Trust == ci.TrustProtected })
	if i < 0 {
		i = slices.IndexFunc(releases, func(r *service.Release) bool { return ci.PullNumber(r.Source.Ref) == "" })
	}
	if i < 0 {
		return nil
	}
	return releases[i]
}

// network is what settings outside a service's file decide about its connections.
type network struct {
	key   service.Key
	cuts  []EgressCut
	hosts []string
}

func (v *View) networkOf(k service.Key) network {
	n := network{key: k, cuts: EgressCuts(v, k)}
	route := v.Route(k)
	if route != nil {
		n.hosts = route.Hosts
	}
	return n
}

// announceNetworks changes a setting, and announces what that does to the egress and the host names of running services.
func (x *tx) announceNetworks(change func()) { x.announceNetworksOf(x.view().Services(), change) }

// rivalsOfChange returns the other services that may lose or regain a host name when a service's claims change. old may be nil.
func (x *tx) rivalsOfChange(old, now *service.Service) (rivals []*service.Service) {
	var claimed []string
	if old != nil {
		claimed = old.Claims
	}
	if slices.Equal(claimed, now.Claims) {
		return nil
	}
	for _, claim := range slices.Concat(claimed, now.Claims) {
		for _, rival := range rivalsOf(x.view(), claim) {
			if rival.Key != now.Key && !slices.Contains(rivals, rival.Service) {
				rivals = append(rivals, rival.Service)
			}
		}
	}
	return rivals
}

// announceNetworksOf is announceNetworks for a change that can affect only some services.
func (x *tx) announceNetworksOf(services []*service.Service, change func()) {
	if len(services) == 0 || !x.hasOperationEvents() {
		change()
		return
	}
	v := x.view()
	var networks []network
	for _, s := range services {
		if !s.Removing && s.Key.Resource() == "" {
			networks = append(networks, v.networkOf(s.Key))
		}
	}
	change()
	v = x.view()
	for _, before := range networks {
		after := v.networkOf(before.key)
		e := serviceEvent{key: before.key, subject: before.key.Service}
		sameCuts := slices.EqualFunc(before.cuts, after.cuts, EgressCut.Same)
		if !sameCuts {
			e.kind = ci.NotifyEgressChanged
			e.message = describeCuts(before.cuts, after.cuts)
			x.announce(e)
		}
		if !slices.Equal(before.hosts, after.hosts) {
			e.kind = ci.NotifyHostsChanged
			e.message = fmt.Sprintf("from %s to %s", cmp.Or(abridged(before.hosts), "none"), cmp.Or(abridged(after.hosts), "none"))
			x.announce(e)
		}
	}
}

func describeCuts(before, after []EgressCut) string {
	added, restored := CompareCuts(before, after)
	var clauses []string
	for _, c := range added {
		clauses = append(clauses, c.String())
	}
	if len(restored) > 0 {
		clauses = append(clauses, "no policy cuts "+abridged(restored)+" any more")
	}
	return cmp.Or(strings.Join(clauses, "; "), "fewer policies limit it")
}
