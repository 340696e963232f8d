package hosting

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
	"github.com/slipway-ci/slipway/shared/fleet/withheld"
	"github.com/slipway-ci/slipway/shared/service"
)

// start runs one more instance of d, preferably on a host that has prepared for
// it. It returns nil and sets the reason to wait if it cannot.
func (p *planner) start(d *service.Deployment) *service.Instance {
	candidates := p.selectInstances(func(in *service.Instance) bool { return prepared(in) && in.Deployment == d.Number })
	if !p.volumesExist(d) { // the agent creates them while it prepares
		if len(candidates) == 0 {
			p.place(d, service.WantPrepare, false)
		}
		return nil
	}
	if !p.withinQuota(d, false) {
		return nil
	}
	for _, in := range candidates {
		if a := p.View.Agent(in.Agent); !p.displaced(in) && !a.Away() && p.lacks(a, d) == "" && service.Fits(in.Resources, p.free(a)) {
			in.Want, in.WantSince = service.WantRun, p.Now
			return in
		}
	}
	return p.place(d, service.WantRun, false)
}

// withinQuota reports whether the tenant's quota lets one more instance or task of d run.
// If not, it sets the reason to wait.
func (p *planner) withinQuota(d *service.Deployment, task bool) bool {
	if task && p.process != "" { // jobPlan.placeRun has checked
		return true
	}
	n := count(p.instances, func(in *service.Instance) bool {
		return in.Deployment == d.Number && in.Want == service.WantRun && in.Task == task
	})
	why := p.View.QuotaWait(d, n+1)
	p.op.Waiting = cmp.Or(why, p.op.Waiting)
	return why == ""
}

// volumesExist reports whether the agent has created all volumes of d.
func (p *planner) volumesExist(d *service.Deployment) bool {
	return !slices.ContainsFunc(d.Config.Volumes, func(m service.Mount) bool {
		v := p.View.Volume(d.Key, m.Name)
		return v == nil || !v.Created || v.Deleting
	})
}

// place adds an instance or task of d on the best host. It returns nil and sets
// the reason to wait if there is none.
func (p *planner) place(d *service.Deployment, want service.Want, task bool) *service.Instance {
	if task && !d.Config.Update.BeforeVolumes {
		return p.placeWith(d, want, task, nil)
	}
	return p.placeWith(d, want, task, d.Config.Volumes)
}

func (p *planner) placeWith(d *service.Deployment, want service.Want, task bool, mounts []service.Mount) *service.Instance {
	if want == service.WantRun && !p.withinQuota(d, task) {
		return nil
	}
	hosts, reason := p.hosts(d, mounts)
	placed := p.spreadOf(d)
	var best *candidate
	for _, a := range hosts {
		c := p.rate(a, d, placed, task)
		c.mayHaveData = len(mounts) > 0 && p.servesOn(a.ID)
		// A host that is full now may have room by the time a prepared instance starts.
		possible := c.fits || want == service.WantPrepare && service.Fits(d.Config.Resources, a.Capacity)
		if possible && (best == nil || c.compare(best) < 0) {
			best = &c
		}
	}
	if best == nil {
		r := d.Config.Resources
		p.op.Waiting = cmp.Or(p.awaitScaledHost(d), reason, fmt.Sprintf("no host of environment %s has %g CPUs and %d MiB free for another instance",
			p.env.Name, float64(r.MilliCPU)/1000, r.Memory>>20))
		return nil
	}
	for _, m := range mounts {
		if p.View.Volume(d.Key, m.Name) == nil && !slices.ContainsFunc(p.op.Volumes, func(v service.Volume) bool { return v.Name == m.Name }) {
			p.op.Volumes = append(p.op.Volumes, service.Volume{
				ID: p.NewID(), Key: d.Key, Name: m.Name, Tenant: d.Tenant, Agent: best.agent.ID, AgentName: best.agent.Name,
			})
		}
	}
	in := &service.Instance{
		ID: service.InstanceID(p.NewID()), Deployment: d.Number, Agent: best.agent.ID, Process: p.process, Task: task,
		Resources: d.Config.Resources, Want: want, WantSince: p.Now,
	}
	p.instances = append(p.instances, in)
	return in
}

// hosts returns the agents that may take an instance, or why there is none.
func (p *planner) hosts(d *service.Deployment, mounts []service.Mount) (hosts []*ci.Agent, reason string) {
	data := state.DataOf(p.View)
	var pinned *ci.Agent
	refusal := func(*ci.Agent) string { return "" }
	for _, m := range mounts {
		v := p.View.Volume(d.Key, m.Name)
		if v == nil {
			refusal = data.RefusesVolumes
			continue
		}
		switch a := p.View.Agent(v.Agent); {
		case v.Deleting:
			return nil, fmt.Sprintf("volume %s is being deleted on agent %s", v.Name, v.AgentName)
		case v.Superseded:
			return nil, fmt.Sprintf("volume %s on agent %s was replaced after the restored snapshot, and no host has reported the newer one; "+
				"bring that host back, restore a backup, or accept the older data with `slipway volume undo`", v.Name, v.AgentName)
		case a == nil || a.State == ci.AgentGone:
			return nil, fmt.Sprintf("volume %s is on agent %s, which has left the cluster; bring that host back, "+
				"restore a backup with `slipway volume restore`, or give up the data with `slipway volume rm`", v.Name, v.AgentName)
		case a.Away():
			return nil, fmt.Sprintf("volume %s is on agent %s, which is unreachable", v.Name, a.Name)
		case p.lacks(a, d) != "":
			return nil, p.lacks(a, d)
		case state.ImageArchitectures(p.View, d).Refuses(a) != "":
			return nil, fmt.Sprintf("%s, which has volume %s; build the image for that platform too, or delete the volume with `slipway volume rm`",
				state.ImageArchitectures(p.View, d).Refuses(a), v.Name)
		case pinned != nil && pinned != a:
			return nil, fmt.Sprintf("the volumes are on different hosts, %s and %s", pinned.Name, a.Name)
		default:
			pinned = a
		}
	}
	if pinned != nil && refusal(pinned) != "" {
		return nil, refusal(pinned) + "; move the service's other volumes with `slipway service move`"
	}
	if pinned != nil {
		return []*ci.Agent{pinned}, ""
	}
	architectures := state.ArchitecturesOf(p.View, d)
	fallback := fmt.Sprintf("environment %s has no host: no agent of pool %s serves tenant %s", p.env.Name, strings.Join(p.env.Pools, " or "), d.Tenant)
	if len(architectures.Image) == 1 {
		fallback += "; the image needs a host of " + architectures.Image[0]
	}
	for _, a := range p.View.Agents() {
		switch pool := p.View.Pool(a.Pool); {
		case !p.env.HasPool(a.Pool) || pool == nil || !pool.Serves(d.Tenant) || a.State == ci.AgentGone:
		case a.ID == p.vacated:
		case !architectures.Allows(platform.Arch(a)):
			fallback = fmt.Sprintf("no host of environment %s suits it: %s", p.env.Name, architectures.Refuses(a))
		case a.State != ci.AgentReady:
			reason = fmt.Sprintf("agent %s is %s", a.Name, a.State)
		case !a.Has(ci.ExecutorDocker):
			reason = fmt.Sprintf("hosting needs Docker, and agent %s has no Docker engine", a.Name)
		case state.ScalingOf(p.View).SingleUse(a):
			reason = fmt.Sprintf("agent %s is a single-use host, which runs no services", a.Name)
		case data.Leaving(a.ID):
			reason = fmt.Sprintf("agent %s is about to be terminated", a.Name)
		case a.HealthCause() != "":
			reason = fmt.Sprintf("agent %s is unhealthy: %s", a.Name, a.HealthCause())
		case a.Refuses != "":
			reason = fmt.Sprintf("agent %s refuses work: %s", a.Name, a.Refuses)
		case p.View.Host(a.ID) == nil:
			reason = fmt.Sprintf("agent %s has not started its proxy yet; if this lasts, check its log and its version", a.Name)
		case p.lacks(a, d) != "":
			reason = p.lacks(a, d)
		case refusal(a) != "":
			reason = refusal(a) + "; add a host without `temporary: true` to environment " + p.env.Name
		default:
			hosts = append(hosts, a)
		}
	}
	if len(hosts) > 0 {
		return hosts, ""
	}
	return nil, cmp.Or(reason, fallback)
}

// lacks returns why an agent cannot pull a deployment's image or would ignore a part of its configuration, or "".
func (p *planner) lacks(a *ci.Agent, d *service.Deployment) string {
	if a.TooOld() {
		return "agent " + a.Name + " " + withheld.TooOld(a).String()
	}
	if r := p.View.Release(d.Release); r != nil && !slices.Contains(a.Capabilities, ci.CapRegistry) {
		if _, _, inCluster := ci.ClusterImage(r.Image); inCluster {
			return "a host cannot pull from the cluster's registry: " + withheld.Sentence(a, ci.CapRegistry)
		}
	}
	for _, c := range d.Config.Requires() {
		if !slices.Contains(a.Capabilities, c) {
			return "a host lacks a feature of the service: " + withheld.Sentence(a, c)
		}
	}
	return ""
}

// candidate is a host as one placement sees it.
type candidate struct {
	agent *ci.Agent
	fits  bool
	// mayHaveData prefers the host of a running instance for a service's first volume, which gets what that has in the image's VOLUME.
	mayHaveData bool
	// inZone and onHost count the deployment's instances; fewer is better.
	inZone, onHost int
	free           ci.Resources
	// keepsAlive is 1 if an instance would keep a group from scaling to zero, which outweighs the spread.
	keepsAlive int
	// transience is 0 for a permanent host, 1 for a temporary one, and 2 for a scaled host that is outdated or has no instance.
	transience int
}

func (c *candidate) compare(o *candidate) int {
	if c.mayHaveData != o.mayHaveData {
		if c.mayHaveData {
			return -1
		}
		return 1
	}
	if c.fits != o.fits {
		if c.fits {
			return -1
		}
		return 1
	}
	return cmp.Or(c.keepsAlive-o.keepsAlive, c.inZone-o.inZone, c.onHost-o.onHost, c.transience-o.transience, cmp.Compare(o.free.Memory, c.free.Memory))
}

// servesOn reports whether an agent runs an instance of the current deployment.
func (p *planner) servesOn(agent ci.AgentID) bool {
	return slices.ContainsFunc(p.instances, func(in *service.Instance) bool {
		return running(in) && in.Agent == agent && in.Deployment == p.service.Current
	})
}

// spread counts the instances of one deployment.
type spread struct {
	byHost map[ci.AgentID]int
	byZone map[string]int // empty if the deployment spreads over hosts only
}

// spreadOf counts the instances of d that will stay where they are.
func (p *planner) spreadOf(d *service.Deployment) spread {
	s := spread{byHost: map[ci.AgentID]int{}, byZone: map[string]int{}}
	for _, in := range p.instances {
		active := running(in) || prepared(in)
		if in.Deployment != d.Number || !active || p.displaced(in) {
			continue
		}
		s.byHost[in.Agent]++
		if d.Config.Spread != service.SpreadHost {
			s.byZone[zoneOf(p.View.Agent(in.Agent))]++
		}
	}
	return s
}

func (p *planner) rate(a *ci.Agent, d *service.Deployment, s spread, task bool) candidate {
	c := candidate{agent: a, free: p.free(a), inZone: s.byZone[zoneOf(a)], onHost: s.byHost[a.ID]}
	c.fits = service.Fits(d.Config.Resources, c.free)
	c.keepsAlive, c.transience = rateLifetime(p.View, a)
	if task { // a host that has the image starts it sooner
		c.inZone, c.onHost = 0, -c.onHost
	}
	return c
}

// free returns an agent's free capacity after the instances that this plan has started.
func (p *planner) free(a *ci.Agent) ci.Resources {
	free := a.Capacity.Sub(p.View.Load(a.ID).Resources)
	for _, instances := range [][]*service.Instance{p.instances, p.parked} {
		for _, in := range instances {
			if in.Agent != a.ID || !in.Holds() {
				continue
			}
			was := p.service.Instance(in.ID)
			if was == nil || !was.Holds() {
				free = free.Sub(in.Resources)
			}
		}
	}
	return free
}

func (p *planner) zone(id ci.AgentID) string { return zoneOf(p.View.Agent(id)) }

func zoneOf(a *ci.Agent) string { return a.Tags["zone"] }
