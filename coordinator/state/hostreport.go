package state

import (
	"fmt"
	"regexp"
	"slices"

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
	if r.Host != nil {
		host := *r.Host
		host.Agent = a.ID
		if old := v.Host(a.ID); (old == nil || *old != host) && len(v.EnvironmentsOf(a.Pool)) > 0 {
			news.Host = &host
		}
	}
	for _, report := range r.Instances {
		report.Status.Message = ci.Cut(report.Status.Message, service.MaxMessage)
		if s := v.Service(report.Key); s != nil {
			// Only an instance that was asked to stop can be stopped, and it stays so.
			in := s.Instance(report.ID)
			if in != nil && in.Agent == a.ID && in.Status != report.Status && in.Status.State != service.StateStopped &&
				(report.Status.State != service.StateStopped || in.Want == service.WantStop) {
				news.Instances = append(news.Instances, report)
			}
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
	return news, news.Host != nil || len(news.Instances)+len(news.Volumes)+len(news.DeletedVolumes) > 0
}

// volumeIsNews is true for a volume that was just created, that a restore has
// forgotten, or whose host has rejoined under a new identity.
func (v *View) volumeIsNews(a *ci.Agent, r service.VolumeReport) bool {
	env := v.Environment(r.Key.Environment)
	if env == nil || !env.HasPool(a.Pool) || !v.Pool(a.Pool).Serves(r.Tenant) {
		return false
	}
	known, ok := v.t.volumes.get(r.ID)
	switch {
	case !ok:
		owner := v.ServiceOwner(r.Key.Service)
		valid := checkID("volume", r.ID) == nil && service.CheckName("volume", r.Name) == nil && service.CheckName("service", r.Key.Service) == nil
		return valid && r.Key.Sandbox == "" && v.Volume(r.Key, r.Name) == nil && v.Tenant(r.Tenant) != nil && (owner == "" || owner == r.Tenant)
	case known.Agent == a.ID:
		return !known.Created
	default:
		holder := v.Agent(known.Agent)
		return known.Tenant == r.Tenant && (holder == nil || holder.State == ci.AgentGone)
	}
}

func (o *ReportHost) apply(x *tx) error {
	a, ok := x.t.agents.get(o.Agent)
	if !ok || a.Incarnation != o.Incarnation {
		return ci.Errorf(ci.Conflict, "session %d of agent %s has ended", o.Incarnation, o.Agent)
	}
	news, _ := x.view().News(a, &o.Report)
	if news.Host != nil {
		x.putHost(news.Host)
	}
	for _, report := range news.Instances {
		x.reportInstance(report)
	}
	for _, report := range news.Volumes {
		volume := service.Volume{ID: report.ID, Key: report.Key, Name: report.Name, Tenant: report.Tenant, CreatedAt: x.stamp.Wall}
		if known, ok := x.t.volumes.get(report.ID); ok {
			volume = *known
		}
		if volume.Agent != a.ID {
			x.record(ci.AuditEntry{
				Action: "volume.adopt", Tenant: volume.Tenant, After: fmt.Sprintf("volume %s of %s on agent %s", volume.Name, volume.Key, a.Name),
			}, true)
		}
		volume.Agent, volume.AgentName, volume.Created = a.ID, a.Name, true
		x.t.volumes.put(volume.ID, &volume)
	}
	for _, id := range news.DeletedVolumes {
		x.t.volumes.delete(id)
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

var imageDigest = regexp.MustCompile(`^(\S{1,400}@)?sha256:[0-9a-f]{64}$`)

func (x *tx) reportInstance(report service.InstanceReport) {
	old, _ := x.t.services.get(report.Key)
	s := editService(old)
	in := s.Instance(report.ID)
	in.Status = report.Status
	if in.Status.State == service.StateHealthy && in.HealthySince == 0 {
		in.HealthySince = max(x.stamp.Cluster, 1)
	}
	v := x.view()
	if r := v.Release(v.Deployment(s.Key, in.Deployment).Release); r.Digest == "" && imageDigest.MatchString(in.Status.Digest) {
		pinned := *r
		pinned.Digest = in.Status.Digest
		x.t.releases.put(pinned.ID, &pinned)
	}
	x.putService(s)
}

// Strays returns the reported instances that are not assigned to the agent and
// must stop. One that a restore has forgotten keeps running until its service
// can do without it.
func (v *View) Strays(a *ci.Agent, r *service.Report) (ids []service.InstanceID) {
	for _, report := range r.Instances {
		s := v.Service(report.Key)
		if s != nil {
			if in := s.Instance(report.ID); in != nil && in.Agent == a.ID {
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
