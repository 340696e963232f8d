package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[ScaleService](3)
	addOp[RemoveService](3)
	addOp[DeleteVolume](3)
	addOp[ReconcileService](3)
}

// ScaleService overrides the number of replicas; see service.Service.Scale.
type ScaleService struct {
	Key      service.Key
	Replicas int
	// Pauses has no effect. Stored logs have it.
	Pauses bool `json:",omitempty"`
}

// Name returns "service.scale".
func (*ScaleService) Name() string { return "service.scale" }

func (o *ScaleService) apply(x *tx) error {
	old, err := x.service(o.Key)
	if err = cmp.Or(err, CheckNotCompanion(o.Key)); err != nil {
		return err
	}
	v := x.view()
	current := v.Deployment(o.Key, old.Current)
	switch {
	case current == nil || old.Removing:
		return ci.Errorf(ci.Conflict, "cannot scale %s: it has no running deployment", o.Key)
	case old.Target != 0:
		return ci.Errorf(ci.Conflict, "cannot scale %s while deployment %d is rolling out", o.Key, old.Target)
	case len(v.NewerBackends(old)) > 0:
		return ci.Errorf(ci.Conflict, "cannot scale %s: it runs a release that is newer than the restored snapshot; deploy a release first", o.Key)
	case current.Config.Workflow != "":
		return ci.Errorf(ci.Invalid, "cannot scale %s: a workflow deploys it, so it has no instances", o.Key)
	case o.Replicas == old.Replicas(current) && (old.Scale != nil || !current.Config.Autoscale.On()):
		return nil
	case o.Replicas < 0 || o.Replicas > old.Replicas(current): // scaling down is allowed above the quota
		if err := cmp.Or(v.admitReplicas(current, o.Replicas), v.checkCounted(current)); err != nil {
			return err
		}
	}
	s := editService(old)
	s.Scale = new(o.Replicas)
	x.putService(s)
	x.record(ci.AuditEntry{
		Tenant: s.Tenant, Before: fmt.Sprintf("%s: %d replicas", s.Key, old.Replicas(current)), After: fmt.Sprintf("%s: %d replicas", s.Key, o.Replicas),
	}, true)
	return nil
}

// RemoveService stops a service's instances and then deletes its history in that
// environment. Its volumes stay, except those of a sandbox.
type RemoveService struct {
	Key    service.Key
	Reason string `json:",omitempty"`
	// KeepOwned leaves what the service owns behind its gates. Every request of a user sets it.
	KeepOwned bool `json:",omitempty"`
}

// Name returns "service.remove".
func (*RemoveService) Name() string { return "service.remove" }

func (o *RemoveService) apply(x *tx) error {
	old, err := x.service(o.Key)
	if err != nil || old.Removing {
		return err
	}
	if o.KeepOwned {
		x.own(o.Key, nil)
	}
	x.stopPromotions(o.Key)
	x.rememberDatabase(o.Key)
	s := editService(x.view().Service(o.Key))
	if s.Target != 0 {
		x.endDeployment(s, service.PhaseCanceled, "the service was removed")
	}
	s.Removing = true
	x.putService(s)
	x.announceRemoval(s, o.Reason)
	x.record(ci.AuditEntry{Tenant: s.Tenant, Before: s.Key.String(), Reason: o.Reason}, true)
	return nil
}

// deleteService deletes a removed service whose instances have stopped.
func (x *tx) deleteService(s *service.Service) {
	x.rememberBuckets(s)
	v := x.view()
	for _, d := range v.Deployments(s.Key) {
		x.t.deployments.delete(deploymentKey{d.Key, d.Number})
	}
	x.endProbation(s.Key)
	for _, old := range v.VolumesOf(s.Key) { // a new service of the name counts its deployments from 1
		if old.Retained != nil {
			volume := *old
			volume.Retained = new(*old.Retained)
			volume.Retained.Deployment = 0
			x.t.volumes.put(volume.ID, &volume)
		}
	}
	if s.Key.Sandbox != "" {
		for _, volume := range v.VolumesOf(s.Key) {
			x.deleteVolume(volume)
		}
	}
	x.deleteJobs(s.Key)
	x.announceNetworksOf(x.rivalsOfChange(s, &service.Service{Key: s.Key}), func() { x.t.services.delete(s.Key) })
	x.pruneCompanionReleases(s.Key)
	x.serviceChanged(s, nil)
	x.continueHandover(s.Key.Owner())
}

// DeleteVolume permanently deletes a volume's data. If its host has left the
// cluster, the volume is only forgotten, so that the service can start elsewhere. If its host is
// unreachable, it is retained. The retained copies of a removed service's volume are deleted with it.
type DeleteVolume struct {
	Key    service.Key
	Volume string // name
}

// Name returns "volume.delete".
func (*DeleteVolume) Name() string { return "volume.delete" }

func (o *DeleteVolume) apply(x *tx) error {
	v := x.view()
	volume := v.Volume(o.Key, o.Volume)
	if volume == nil {
		return ci.FieldErrorf(ci.NotFound, "volume", "service %s has no volume %q", o.Key, o.Volume)
	}
	ref := service.VolumeRef{Key: o.Key, Name: o.Volume}
	host := v.Agent(volume.Agent)
	if volume.Retained != nil {
		x.deleteVolume(volume)
		return nil
	}
	if v.Level() >= dataLevel && volume.Current() && host != nil && host.State == ci.AgentSilent && v.Service(o.Key) != nil {
		x.announceVolume(ci.NotifyVolumeRemoved, ref, "given up while its host was unreachable")
		x.retireVolume(volume, "given up while its host was unreachable", max(x.stamp.Wall.UnixNano(), generationOf(volume)+1))
		x.stopUsers(ref)
		return nil
	}
	if s := v.Service(o.Key); s != nil && o.Key.Resource() != "" { // a database cannot be scaled to 0
		if a := v.Agent(volume.Agent); a != nil && a.State != ci.AgentGone && !volume.Deleting {
			return ci.Errorf(ci.Conflict, "volume %s is in use by %s; remove the resource from the service file, and wait for it to stop",
				o.Volume, o.Key)
		}
	} else if s != nil {
		mounts := func(d *service.Deployment) bool {
			return d != nil && slices.ContainsFunc(d.Config.Volumes, func(m service.Mount) bool { return m.Name == o.Volume })
		}
		used := slices.ContainsFunc(s.Instances, func(in service.Instance) bool {
			return mounts(v.Deployment(o.Key, in.Deployment).For(in.Process))
		})
		if used || slices.ContainsFunc(v.activeDeployments(s), func(d *service.Deployment) bool { return mounts(d) && s.Replicas(d) > 0 }) {
			return ci.Errorf(ci.Conflict, "volume %s is in use by %s; scale the service to 0 or remove it, and wait for it to stop", o.Volume, o.Key)
		}
	}
	if v.Service(o.Key) == nil && DataOf(v).Reachable(volume.Agent) {
		for _, retained := range DataOf(v).Retained(ref) {
			x.deleteVolume(retained)
		}
	}
	if !volume.Deleting {
		x.announceVolume(ci.NotifyVolumeRemoved, ref, "its data is deleted")
	}
	x.deleteVolume(volume)
	return nil
}

func (x *tx) deleteVolume(old *service.Volume) {
	if a, ok := x.t.agents.get(old.Agent); !ok || a.State == ci.AgentGone {
		x.t.volumes.delete(old.ID)
	} else {
		volume := *old
		volume.Deleting = true
		x.t.volumes.put(volume.ID, &volume)
	}
	if !old.Deleting {
		x.record(ci.AuditEntry{Action: "volume.delete", Tenant: old.Tenant, Before: describeVolume(old)}, true)
	}
}

// ReconcileService applies one decision of the rollout planner, if the service
// is still at the version that the planner read.
type ReconcileService struct {
	Key       service.Key
	Version   uint64
	Instances []service.Instance // replaces the list
	Volumes   []service.Volume   `json:",omitempty"` // new ones
	// Phase, if set, is the new phase of the target deployment.
	Phase   service.Phase `json:",omitempty"`
	Reason  string        `json:",omitempty"`
	Waiting string        `json:",omitempty"`
	// Delete completes the removal of the service.
	Delete bool        `json:",omitempty"`
	Jobs   []JobUpdate `json:",omitempty"`
}

// Name returns "service.reconcile".
func (*ReconcileService) Name() string { return "service.reconcile" }

func (o *ReconcileService) apply(x *tx) error {
	old, err := x.service(o.Key)
	if err != nil {
		return err
	}
	if old.Version != o.Version || o.Delete && !old.Removing || o.Phase != "" && old.Target == 0 {
		return ci.Errorf(ci.Conflict, "service %s has changed", o.Key)
	}
	if o.Delete {
		x.deleteService(old)
		return nil
	}
	s := editService(old)
	s.Instances, s.Waiting = slices.Clone(o.Instances), o.Waiting
	if err := x.checkPlacement(old, s, o.Volumes); err != nil {
		return err
	}
	for i := range s.Instances {
		if in := &s.Instances[i]; in.CreatedAt.IsZero() {
			in.CreatedAt, in.Epoch = x.stamp.Wall, x.t.meta.Cluster.Epoch
		}
	}
	for _, volume := range o.Volumes {
		volume.CreatedAt = x.stamp.Wall
		x.t.volumes.put(volume.ID, &volume)
	}
	x.updateJobs(s, o.Jobs)
	if o.Phase.Terminal() {
		x.endDeployment(s, o.Phase, o.Reason)
	} else if o.Phase != "" {
		d := *x.view().Deployment(s.Key, s.Target)
		d.Phase, d.PhaseSince = o.Phase, x.stamp.Cluster
		x.t.deployments.put(deploymentKey{d.Key, d.Number}, &d)
	}
	x.putService(s)
	return nil
}

// checkPlacement refuses a decision that the scheduler or a volume report has overtaken.
func (x *tx) checkPlacement(old, s *service.Service, created []service.Volume) error {
	v := x.view()
	for _, volume := range created {
		if v.Volume(s.Key, volume.Name) != nil {
			return ci.Errorf(ci.Conflict, "service %s already has a volume %s", s.Key, volume.Name)
		}
	}
	added := map[ci.AgentID]ci.Resources{}
	for i := range s.Instances {
		in := &s.Instances[i]
		if was := old.Instance(in.ID); !in.Holds() || was != nil && was.Holds() {
			continue
		}
		if err := x.checkQuota(s, in); err != nil {
			return err
		}
		added[in.Agent] = added[in.Agent].Add(in.Resources)
		if a := v.Agent(in.Agent); a == nil || !service.Fits(added[in.Agent], a.Capacity.Sub(v.Load(a.ID).Resources)) {
			return ci.Errorf(ci.Conflict, "agent %s has no capacity for instance %s", in.Agent, in.ID)
		}
	}
	return nil
}
