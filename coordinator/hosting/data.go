package hosting

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/withheld"
	"github.com/slipway-ci/slipway/shared/service"
)

// dataReady holds a rollout back until its databases are healthy and a sandbox's volumes are restored.
func (r *rollout) dataReady() bool {
	why, progressing := state.DataOf(r.View).Wait(r.target)
	if why != "" {
		r.op.Waiting, r.awaitsData = why, progressing
	}
	return why == ""
}

func (p *planner) mountsVolumes(in *service.Instance) bool {
	return state.MountsVolumes(p.deployment(in.Deployment), in)
}

// migratesVolumes reports whether the `before` command has the volumes now, so that no replica may run.
func (r *rollout) migratesVolumes() bool {
	return r.phase == service.PhaseMigrating && r.target.Config.Update.BeforeVolumes
}

// stopReplicas stops the replicas for a `before` command with volumes, and reports whether all have ended.
func (r *rollout) stopReplicas() bool {
	r.stop(r.selectInstances(running)...)
	return count(r.instances, func(in *service.Instance) bool { return r.lingers(in, r.target) }) == 0
}

// releaseVolumes stops the replicas while something else needs their volumes. A rollout waits meanwhile.
func (p *planner) releaseVolumes(reason string) {
	p.op.Waiting = reason
	p.stop(p.selectInstances(func(in *service.Instance) bool {
		return !in.Task && len(p.deployment(in.Deployment).Config.Volumes) > 0
	})...)
}

// stopWriters stops all containers of the service, so that a last backup has every acknowledged write.
func (p *planner) stopWriters() {
	p.op.Waiting = state.DataOf(p.View).HoldsWriters(p.service.Key)
	p.stop(p.all()...)
}

// volumesLeft reports whether a deployment has volumes, and all of them are on other hosts than the given one.
func (p *planner) volumesLeft(agent ci.AgentID, d *service.Deployment) bool {
	return len(d.Config.Volumes) > 0 && !slices.Contains(state.DataOf(p.View).HostsOf(d.Key), agent)
}

// placeRepair adds the instance of a one-off command beside the service's volumes.
func (j *jobPlan) placeRepair() *service.Instance {
	d := j.View.Deployment(j.service.Key, j.service.Current)
	hosts, _ := j.hosts(j.current, d.Config.Volumes)
	if len(hosts) > 0 && !slices.Contains(hosts[0].Capabilities, ci.CapDataCare) {
		j.op.Waiting = "the command cannot get the volumes: " + withheld.Sentence(hosts[0], ci.CapDataCare)
		return nil
	}
	return j.placeWith(j.current, service.WantRun, true, d.Config.Volumes)
}
