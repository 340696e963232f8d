package state

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[ReportHost](3) }

// ReportHost commits an agent's report on its proxy, instances and volumes.
// Entries that the agent has no authority over are ignored.
type ReportHost struct {
	Agent       ci.AgentID
	Incarnation uint64
	Report      service.Report
}

// Name returns "host.report".
func (*ReportHost) Name() string { return "host.report" }

// News returns the part of a report that would change the state, and whether there is any.
func (v *View) News(a *ci.Agent, r *service.Report) (news service.Report, changed bool) {
	news.Partial, news.Host = true, v.hostNews(a, r.Host)
	instances := r.Instances
	if !r.Partial {
		instances = slices.Concat(instances, v.vanished(a, r))
	}
	for _, report := range instances {
		report.Status = boundedStatus(report.Status)
		s := v.Service(report.Key)
		if s == nil {
			continue
		}
		switch in := s.Instance(report.ID); {
		case in == nil:
			if v.unlistedIsNews(a, s, report) {
				news.Instances = append(news.Instances, report)
			}
		case in.Agent != a.ID || in.Status == report.Status || in.Status.State == service.StateStopped:
		// An instance can be stopped only if it was asked to stop, or stopped after a restored snapshot.
		case report.Status.State != service.StateStopped || in.Want == service.WantStop || v.HostAwaited(a.ID):
			report.Running = service.Running{}
			news.Instances = append(news.Instances, report)
		}
	}
	for _, report := range r.Volumes {
		if v.volumeIsNews(a, report) {
			news.Volumes = append(news.Volumes, report)
		}
	}
	for _, id := range r.DeletedVolumes {
		if volume, ok := v.t.volumes.get(id); ok && volume.Agent == a.ID && volume.Deleting {
			news.DeletedVolumes = append(news.DeletedVolumes, id)
		}
	}
	news.Blocked = blockedNews(v, a, r.Blocked)
	return news, news.Host != nil || len(news.Instances)+len(news.Volumes)+len(news.DeletedVolumes)+len(news.Blocked) > 0
}

func boundedStatus(s service.Status) service.Status {
	s.Message, s.Warnings = ci.Cut(s.Message, service.MaxMessage), ci.Cut(s.Warnings, service.MaxMessage)
	s.PasswordID = ci.Cut(s.PasswordID, 2*maxID)
	s.Platforms = ci.Cut(s.Platforms, service.MaxMessage)
	s.PasswordError = ci.Cut(s.PasswordError, service.MaxMessage)
	for i := range s.Exits {
		s.Exits[i].Reason = ci.Cut(s.Exits[i].Reason, service.MaxExitReason)
	}
	return s
}

// hostNews returns the host's new row, or nil if it is unchanged. Any report ends the wait after a restore.
func (v *View) hostNews(a *ci.Agent, reported *service.Host) *service.Host {
	old := v.Host(a.ID)
	if len(v.EnvironmentsOf(a.Pool)) == 0 || reported == nil {
		reported = old
	}
	if reported == nil {
		return nil
	}
	host := *reported
	host.Agent, host.AwaitedUntil = a.ID, 0
	host.ClosingSince = 0
	if host.Closing && old != nil {
		host.ClosingSince = old.ClosingSince
	}
	if old != nil && *old == host {
		return nil
	}
	return &host
}

func (o *ReportHost) apply(x *tx) error {
	a, ok := x.t.agents.get(o.Agent)
	if !ok || a.Incarnation != o.Incarnation {
		return ci.Errorf(ci.Conflict, "session %d of agent %s has ended", o.Incarnation, o.Agent)
	}
	news, _ := x.view().News(a, &o.Report)
	if news.Host != nil {
		if news.Host.Closing && news.Host.ClosingSince == 0 {
			news.Host.ClosingSince = x.stamp.Wall.UnixNano()
		}
		x.putHost(news.Host)
	}
	for _, report := range news.Instances {
		x.reportInstance(a, report)
	}
	for _, report := range news.Volumes {
		x.reportVolume(a, report)
	}
	for _, id := range news.DeletedVolumes {
		x.t.volumes.delete(id)
	}
	for _, report := range news.Blocked {
		x.reportBlocked(a, report)
	}
	return nil
}

// putHost stores a proxy, and drops those of agents that have left.
func (x *tx) putHost(h *service.Host) {
	var left []ci.AgentID
	x.t.hosts.scan(func(id ci.AgentID, _ *service.Host) bool {
		if _, ok := x.t.agents.get(id); !ok {
			left = append(left, id)
		}
		return true
	})
	for _, id := range left {
		x.t.hosts.delete(id)
	}
	x.t.hosts.put(h.Agent, h)
}

var imageDigest = lazyregexp.New(`^(\S{1,400}@)?sha256:[0-9a-f]{64}$`)

func (x *tx) reportInstance(a *ci.Agent, report service.InstanceReport) {
	old, _ := x.t.services.get(report.Key)
	s := editService(old)
	in := s.Instance(report.ID)
	if in == nil {
		x.reportUnlisted(a, s, report)
		x.putService(s)
		return
	}
	if in.Status = report.Status; in.Status.State == service.StateStopped {
		in.Want = service.WantStop // or the host would recreate an instance that stopped after a restored snapshot
	}
	if in.Status.State == service.StateStopped && in.HealthySince != 0 { // the instance's own row is about to go
		s.Killed = 0
		if in.Status.Killed {
			s.Killed = in.Deployment
		}
	}
	if in.Status.State == service.StateHealthy && in.HealthySince == 0 {
		in.HealthySince = max(x.stamp.Cluster, 1)
	}
	if in.Serves() {
		x.endProbation(s.Key)
	}
	v := x.view()
	if r := v.Release(v.Deployment(s.Key, in.Deployment).Release); r.Digest == "" && imageDigest.MatchString(in.Status.Digest) {
		x.pin(r, in.Status.Digest, a)
	}
	x.notePlatforms(v.Deployment(s.Key, in.Deployment).Release, in.Status.Digest, in.Status.Platforms)
	x.putService(s)
}

// Strays returns the reported instances that are not assigned to the agent and
// must stop. One that a restore has forgotten keeps running until its service
// can do without it.
func (v *View) Strays(a *ci.Agent, r *service.Report) (ids []service.InstanceID) {
	for _, report := range r.Instances {
		if strings.HasPrefix(string(report.ID), resolverPrefix) { // it has no container, and ends with its assignment
			continue
		}
		s := v.Service(report.Key)
		if s != nil {
			if in := s.Instance(report.ID); in != nil && in.Agent == a.ID {
				continue
			}
			if s.NewerInstance(report.ID) != nil && !v.supersedesNewer(s) {
				continue
			}
		}
		if report.Epoch == v.Cluster().Epoch || s != nil && v.replaced(s) {
			ids = append(ids, report.ID)
		}
	}
	return ids
}

// replaced reports whether a service serves, or needs a forgotten instance to stop first.
func (v *View) replaced(s *service.Service) bool {
	return s.Removing || slices.ContainsFunc(s.Instances, func(in service.Instance) bool {
		return in.Serves() || in.Want == service.WantRun && v.Deployment(s.Key, in.Deployment).Config.Exclusive()
	})
}
