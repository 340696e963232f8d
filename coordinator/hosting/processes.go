package hosting

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/service"
)

// The planner works on one process at a time. Its instances are those of that process, and its
// deployments are as that process sees them, so the rules of `deploy` apply to every process.

// view identifies a result of Deployment.For.
type view struct {
	number  int
	process string
}

// deployment returns a deployment as the process in focus sees it, or nil. Results can be compared with ==.
func (p *planner) deployment(number int) *service.Deployment {
	d := p.View.Deployment(p.service.Key, number)
	if d == nil || p.process == "" {
		return d
	}
	key := view{number, p.process}
	if p.views[key] == nil {
		p.views[key] = d.For(p.process)
	}
	return p.views[key]
}

// all returns the instances of all processes and jobs.
func (p *planner) all() []*service.Instance { return slices.Concat(p.instances, p.parked) }

// within calls plan with a process or job in focus. A job and a process of different deployments can have one name.
func (p *planner) within(process string, job bool, plan func()) {
	focus := func(process string, job bool) {
		all := p.all()
		p.process, p.instances, p.parked = process, nil, nil
		for _, in := range all {
			if in.Process == process && in.IsJob() == job {
				p.instances = append(p.instances, in)
			} else {
				p.parked = append(p.parked, in)
			}
		}
	}
	focus(process, job)
	plan()
	focus("", false)
}

// eachProcess calls plan for each process that has an instance or is in an active deployment. It leaves out `deploy`.
func (p *planner) eachProcess(plan func()) {
	var names []string
	for _, in := range p.parked {
		if !in.IsJob() {
			names = append(names, in.Process)
		}
	}
	for _, number := range []int{p.service.Current, p.service.Target} {
		if d := p.deployment(number); d != nil {
			for _, process := range d.Config.Processes {
				names = append(names, process.Name)
			}
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		p.within(name, false, plan)
	}
}

// ordered returns the instances in the order of the service's list, followed by the new ones.
func (p *planner) ordered() (list []service.Instance) {
	position := map[service.InstanceID]int{}
	for i, in := range p.service.Instances {
		position[in.ID] = i - len(p.service.Instances)
	}
	all := p.all()
	slices.SortStableFunc(all, func(a, b *service.Instance) int { return cmp.Compare(position[a.ID], position[b.ID]) })
	for _, in := range all {
		list = append(list, *in)
	}
	return list
}

// eachProcess calls plan with the rollout as each process sees it.
func (r *rollout) eachProcess(plan func(*rollout)) {
	r.planner.eachProcess(func() {
		plan(&rollout{planner: r.planner, current: r.deployment(r.service.Current), target: r.deployment(r.service.Target), phase: r.phase})
	})
}

// processFailure returns why a process fails the deployment, or "".
func (r *rollout) processFailure() (reason string) {
	r.eachProcess(func(r *rollout) {
		r.stop(r.selectInstances(func(in *service.Instance) bool {
			return prepared(in) && in.Deployment != r.service.Target && in.Deployment != r.service.Current
		})...)
		if _, why := r.failure(); why != "" && reason == "" {
			reason = "process " + r.process + ": " + why
		}
	})
	return reason
}

// pullProcesses prepares the hosts of the processes, and reports whether all have the image.
func (r *rollout) pullProcesses() bool {
	done := true
	r.eachProcess(func(r *rollout) {
		if r.service.Replicas(r.target) > 0 {
			done = r.pull() && done
		}
	})
	return done
}

// convergeProcesses moves the processes to the target in the rolling phase, and reports whether
// all are complete. Before that phase it keeps those of the current deployment running.
func (r *rollout) convergeProcesses() bool {
	complete := true
	r.eachProcess(func(r *rollout) {
		if r.phase == service.PhaseRolling {
			complete = r.converge(r.target, max(r.target.Config.Update.MaxParallel, 1), nil) && complete
		} else if r.current != nil && len(r.newer()) == 0 {
			r.converge(r.current, service.MaxReplicas, r.target)
		}
	})
	return complete
}
