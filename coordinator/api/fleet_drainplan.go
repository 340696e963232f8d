package api

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// The values of DrainEffect.outcome.
const (
	drainFinishes = "finishes"
	drainMoves    = "moves"
	drainStays    = "stays"
)

// drainPlanner predicts what draining some hosts together does to their work. It does not check that
// the remaining hosts have enough capacity.
type drainPlanner struct {
	v        *state.View
	who      Caller
	deadline bool
	moveData bool

	volumes map[ci.AgentID][]*service.Volume
	// remaining has the pools in which a host would still take instances.
	remaining []string
}

func newDrainPlanner(v *state.View, who Caller, drained []*ci.Agent) *drainPlanner {
	p := &drainPlanner{v: v, who: who, volumes: map[ci.AgentID][]*service.Volume{}}
	for _, volume := range v.Volumes() {
		p.volumes[volume.Agent] = append(p.volumes[volume.Agent], volume)
	}
	selected := map[ci.AgentID]bool{}
	for _, ag := range drained {
		selected[ag.ID] = true
	}
	for _, ag := range v.Agents() {
		takesInstances := ag.TakesWork() && v.Host(ag.ID) != nil && !selected[ag.ID]
		if takesInstances && !slices.Contains(p.remaining, ag.Pool) {
			p.remaining = append(p.remaining, ag.Pool)
		}
	}
	return p
}

func (p *drainPlanner) plan(ag *ci.Agent) *pb.DrainPlan {
	plan := &pb.DrainPlan{Agent: ag.Name}
	for _, at := range attemptsOn(p.v, ag.ID) {
		run := cmp.Or(ci.RunName(at.run.Workflow.Name, at.run.Number), string(at.run.ID))
		effect := &pb.DrainEffect{Kind: "step", Name: run + "/" + at.step, Outcome: drainFinishes}
		if p.deadline {
			effect.Detail = "canceled if it still runs at the deadline"
		}
		p.add(plan, at.run.Tenant, effect)
	}
	for _, in := range instancesOn(p.v, ag.ID) {
		effect := &pb.DrainEffect{Kind: "instance", Name: fmt.Sprintf("%s (%s)", in.of.Key, in.ID)}
		effect.Outcome, effect.Detail = p.instanceOutcome(in)
		p.add(plan, in.of.Tenant, effect)
	}
	for _, volume := range p.volumes[ag.ID] {
		effect := &pb.DrainEffect{Kind: "volume", Name: volume.Key.String() + "/" + volume.Name, Outcome: drainStays, Detail: "a retained copy does not move"}
		if volume.Current() {
			effect.Outcome, effect.Detail = p.dataOutcome(volume.Key, ag.ID)
		}
		p.add(plan, volume.Tenant, effect)
	}
	return plan
}

// add only counts the effects on a tenant that the caller cannot see.
func (p *drainPlanner) add(plan *pb.DrainPlan, tenant ci.TenantID, effect *pb.DrainEffect) {
	effect.Count = 1
	if p.who.sees(tenant) {
		plan.Effects = append(plan.Effects, effect)
		return
	}
	for _, other := range plan.GetEffects() {
		if other.GetName() == "" && other.GetKind() == effect.GetKind() && other.GetOutcome() == effect.GetOutcome() {
			other.Count++
			return
		}
	}
	plan.Effects = append(plan.Effects, &pb.DrainEffect{Kind: effect.GetKind(), Count: 1, Outcome: effect.GetOutcome()})
}

func (p *drainPlanner) instanceOutcome(in hostedInstance) (outcome, detail string) {
	d := p.v.Deployment(in.of.Key, in.Deployment)
	switch {
	case in.Task || in.Want == service.WantStop:
		return drainFinishes, ""
	case in.Want == service.WantKeep:
		return drainStays, "it is kept for investigation"
	case in.Process == "" && d != nil && len(d.Config.Volumes) > 0:
		return p.dataOutcome(in.of.Key, in.Agent)
	case !p.hasOtherHost(in.of.Key):
		return drainStays, noOtherHost
	default:
		return drainMoves, ""
	}
}

const noOtherHost = "no other host of its environment is available"

func (p *drainPlanner) hasOtherHost(k service.Key) bool {
	env := p.v.Environment(k.Environment)
	return env != nil && slices.ContainsFunc(p.remaining, env.HasPool)
}

// dataOutcome returns what happens to a service's volumes on a host, and to the instance that mounts them.
func (p *drainPlanner) dataOutcome(k service.Key, host ci.AgentID) (outcome, detail string) {
	data := state.DataOf(p.v)
	switch {
	case !p.moveData && !data.Evacuates(host):
		return drainStays, "data moves only with --move-data"
	case !p.hasOtherHost(k):
		return drainStays, noOtherHost
	case data.Replacing(k) != nil:
		return drainMoves, ""
	}
	_, obstacle := data.PlanMove(&state.StartMove{Key: k, From: host})
	if obstacle != nil {
		return drainStays, obstacle.Error()
	}
	return drainMoves, ""
}
