package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// After a restore, the hosts' reports correct what the snapshot says about instances:
//
//	in the snapshot, not on its host           dropped
//	on a host, of an active deployment         adopted as an ordinary instance
//	on a host, of a deployment that is newer   listed in Restore.Newer until a new deployment replaces it

const (
	// awaitHosts is how long hosting waits for the hosts' reports after a restore.
	awaitHosts = time.Minute
	// maxAdopted bounds the instances of a service that reports can add to the state.
	maxAdopted = 3 * service.MaxReplicas
)

// doubtHosting marks the services and hosts of a restored snapshot as possibly out of date.
func (x *tx) doubtHosting() {
	for _, old := range rowsOf(x.t.services) {
		s := editService(old)
		s.Restore = &service.Restore{Last: s.Last}
		x.putService(s)
		x.endProbation(s.Key)
	}
	x.doubtJobs()
	for _, old := range rowsOf(x.t.hosts) {
		h := *old
		h.AwaitedUntil = x.stamp.Cluster.Add(awaitHosts)
		x.t.hosts.put(h.Agent, &h)
	}
	for _, t := range rowsOf(x.t.transfers) {
		if x.view().Level() >= dataLevel && t.State.Active() && t.Replaces() {
			x.failTransfer(t, "the cluster was restored from a snapshot")
		}
	}
	for _, old := range rowsOf(x.t.volumes) { // an undo may have put it back into service
		if old.Retained != nil {
			volume := *old
			volume.Retained = new(*old.Retained)
			volume.Retained.Until = time.Time{}
			x.t.volumes.put(volume.ID, &volume)
		}
	}
}

// HostsAwaitedUntil returns the time until which hosting waits for hosts that have not
// reported since a restore. It is 0 once all have.
func (v *View) HostsAwaitedUntil() (until ci.ClusterTime) {
	for _, h := range v.Hosts() {
		until = max(until, h.AwaitedUntil)
	}
	return until
}

// HostAwaited reports whether a host has not reported since a restore.
func (v *View) HostAwaited(id ci.AgentID) bool {
	h := v.Host(id)
	return h != nil && h.AwaitedUntil != 0
}

// vanished returns a stopped report for each instance that a restore attributes to the
// agent and that its complete report lacks. A task has its own rule; see Assignment.Started.
func (v *View) vanished(a *ci.Agent, r *service.Report) (list []service.InstanceReport) {
	awaited := v.HostAwaited(a.ID)
	for _, s := range v.ServicesOn(a.ID) {
		add := func(id service.InstanceID) {
			if !slices.ContainsFunc(r.Instances, func(report service.InstanceReport) bool { return report.ID == id }) {
				list = append(list, service.InstanceReport{ID: id, Key: s.Key, Status: service.Status{State: service.StateStopped}})
			}
		}
		for i := range s.Instances {
			if in := &s.Instances[i]; awaited && in.Agent == a.ID && !in.Task {
				add(in.ID)
			}
		}
		for _, n := range s.Newer() {
			if n.Agent == a.ID {
				add(n.ID)
			}
		}
	}
	return list
}

// newerInstance converts a report. The result has no Running if the instance is on its way out.
func newerInstance(a *ci.Agent, r service.InstanceReport) service.NewerInstance {
	n := service.NewerInstance{ID: r.ID, Agent: a.ID, Healthy: r.Status.State == service.StateHealthy}
	if r.Status.State != service.StateStopped {
		n.Running = r.Running
	}
	return n
}

// savedDeployment returns the snapshot's deployment that an instance belongs to, or nil if it is newer.
func (v *View) savedDeployment(s *service.Service, r service.Running) *service.Deployment {
	d := v.Deployment(s.Key, r.Deployment)
	// A service that was removed and deployed again counts its deployments from 1.
	if d == nil || d.Number > s.Restore.Last || v.Release(d.Release).Name() != r.Release {
		return nil
	}
	return d
}

// unlistedIsNews reports whether an instance that is not in s.Instances changes the state.
func (v *View) unlistedIsNews(a *ci.Agent, s *service.Service, r service.InstanceReport) bool {
	now := newerInstance(a, r)
	if listed := s.NewerInstance(r.ID); listed != nil {
		// A host that has rejoined reports the instance under a new identity.
		if holder := v.Agent(listed.Agent); listed.Agent == a.ID || holder != nil && holder.State != ci.AgentGone {
			return listed.Agent == a.ID && *listed != now
		}
	}
	if s.Restore == nil || s.Removing || now.Running == (service.Running{}) || len(s.Instances)+len(s.Newer()) >= maxAdopted {
		return false
	}
	size := len(r.Running.Release) + len(r.Running.Commit) + len(r.Running.Protocol) + len(r.Running.Process)
	valid := checkID("instance", string(r.ID)) == nil && size <= maxName
	if !valid || !v.Environment(s.Key.Environment).HasPool(a.Pool) || !v.Pool(a.Pool).Serves(s.Tenant) {
		return false
	}
	d := v.savedDeployment(s, r.Running)
	return d == nil || d.Number == s.Current || d.Number == s.Target
}

// reportUnlisted applies a report that unlistedIsNews has accepted to s, which the caller then stores.
func (x *tx) reportUnlisted(a *ci.Agent, s *service.Service, r service.InstanceReport) {
	now, listed := newerInstance(a, r), s.NewerInstance(r.ID) != nil
	audit := func(action string) {
		x.record(ci.AuditEntry{
			Action: action, Tenant: s.Tenant, SHA: r.Running.Commit,
			After: fmt.Sprintf("instance %s of %s on agent %s, release %s", r.ID, s.Key, a.Name, r.Running.Release),
		}, true)
	}
	if d := x.view().savedDeployment(s, r.Running); d != nil && !listed {
		in := service.Instance{
			ID: r.ID, Deployment: d.Number, Agent: a.ID, Process: r.Running.Process, Resources: d.For(r.Running.Process).Config.Resources,
			Want: service.WantRun, WantSince: x.stamp.Cluster, Status: r.Status, Epoch: r.Epoch, CreatedAt: x.stamp.Wall,
		}
		if now.Healthy {
			in.HealthySince = max(x.stamp.Cluster, 1)
		}
		s.Instances = append(s.Instances, in)
		audit("instance.adopt")
		return
	}
	newer := slices.DeleteFunc(slices.Clone(s.Newer()), func(n service.NewerInstance) bool { return n.ID == r.ID })
	if now.Running != (service.Running{}) {
		newer = append(newer, now)
	}
	s.Restore = &service.Restore{Last: s.Restore.Last, Newer: newer}
	if !listed {
		audit("instance.keep")
	}
}

// supersedesNewer reports whether the instances in Restore.Newer must stop before a deployment
// has succeeded: a replacement cannot run beside them, or one serves because their host was lost.
func (v *View) supersedesNewer(s *service.Service) bool {
	return s.Removing || slices.ContainsFunc(s.Instances, func(in service.Instance) bool {
		return in.Epoch == v.Cluster().Epoch && !in.Task && in.Want == service.WantRun &&
			(v.Deployment(s.Key, in.Deployment).For(in.Process).Config.Exclusive() || in.Deployment == s.Current && in.Serves())
	})
}

// NewerBackends returns the healthy instances in a service's Restore.Newer.
func (v *View) NewerBackends(s *service.Service) (list []service.Backend) {
	for _, n := range s.Newer() {
		if a := v.Agent(n.Agent); n.Healthy && n.Running.Process == "" && a != nil && a.State != ci.AgentGone {
			list = append(list, service.Backend{Instance: n.ID, Agent: n.Agent, Port: n.Running.Port, Protocol: n.Running.Protocol, Suspect: a.Away()})
		}
	}
	return list
}
