package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// scalingView renders groups for one caller. Only a cluster administrator sees a driver's output and the names
// of machines: an instance's ID is what lets an agent claim it. Any role in all tenants sees the driver's settings.
type scalingView struct {
	state.Scaling
	v        *state.View
	who      Caller
	admin    bool
	forecast scale.Forecast
}

const hiddenScaleProblem = "its driver or its hosts have failed; a cluster administrator can see the details"

func newScalingView(v *state.View, who Caller) scalingView {
	return scalingView{Scaling: state.ScalingOf(v), v: v, who: who, admin: who.roleIn("") == ci.RoleAdmin}
}

func (s scalingView) group(g *scale.Group) *pb.ScaleGroup {
	m := &pb.ScaleGroup{
		Pool: g.Pool, Name: g.Name, Settings: s.settings(g), Removing: g.Removing, Problem: s.problem(g),
		WaitingSteps: int32(s.forecast.Demand[g.Key()].Steps),
	}
	hosts := s.Hosts(g.Key())
	slices.SortStableFunc(hosts, func(a, b *scale.Host) int { return a.Since.Compare(b.Since) })
	for _, h := range hosts {
		m.Hosts = append(m.Hosts, s.host(h))
		m.RunningSteps += int32(s.Steps(h))
	}
	for _, d := range slices.Backward(g.Decisions) {
		if d.Failed && !s.admin {
			action, _, _ := strings.Cut(d.Text, ":")
			d.Text = action + ": a cluster administrator can see the cause"
		}
		m.Decisions = append(m.Decisions, &pb.ScaleDecision{At: timestamppb.New(d.At), Text: d.Text, Failed: d.Failed})
	}
	for _, sample := range s.Samples(g.Key()) {
		m.History = append(m.History, &pb.ScaleSample{
			At: timestamppb.New(sample.At), Hosts: int32(sample.Hosts), RunningSteps: int32(sample.Running), WaitingSteps: int32(sample.Waiting),
		})
	}
	now := &pb.ScaleSample{At: timestamppb.Now(), Hosts: int32(len(hosts)), RunningSteps: m.GetRunningSteps(), WaitingSteps: m.GetWaitingSteps()}
	m.History = append(m.History, now)
	return m
}

func (s scalingView) settings(g *scale.Group) *pb.ScaleSettings {
	m := &pb.ScaleSettings{
		Min: new(int32(g.Min)), Max: new(int32(g.Max)), Spare: new(int32(g.Spare)), SingleUse: new(g.SingleUse),
		IdleSeconds: new(g.Idle.Seconds()), JoinTimeoutSeconds: new(g.JoinTimeout.Seconds()),
		Slots: new(int32(g.Slots)), Cpus: new(float64(g.MilliCPU) / 1000), Memory: new(float64(g.Memory)), Queues: g.Queues, Tags: g.Tags,
	}
	seesDriver := s.who.roleIn("") != ""
	if seesDriver && g.Kind() == scale.Program {
		m.Command = new(g.Command)
	}
	if seesDriver && g.Kind() == scale.AutoScaling {
		m.Asg = new(g.ASG)
		m.AwsRole = new(g.Role)
		m.AwsRegion = new(g.Region)
	}
	return m
}

func (s scalingView) host(h *scale.Host) *pb.ScaledHost {
	m := &pb.ScaledHost{Id: h.ID, State: string(h.State), Since: timestamppb.New(h.Since), Detail: h.Reason, Steps: int32(s.Steps(h))}
	m.Outdated = h.Generation != s.Group(h.Group).Generation
	unreturned := h.Returned < len(h.Tokens)
	switch {
	case m.GetOutdated() && h.State == scale.Ready:
		m.Detail = "it is outdated, and will be replaced"
	case h.InStart():
		m.Detail += "; the driver's start has not returned yet"
	case unreturned && h.State == scale.Stopping:
		m.Detail += "; an unfinished start may still create its machine"
	}
	if s.admin {
		m.Machine = h.Machine
	}
	for _, id := range h.Agents {
		a := s.v.Agent(id)
		if a == nil {
			continue
		}
		m.Agent = a.Name
		if h.State == scale.Ready && !a.TakesWork() {
			m.Detail = cmp.Or(a.HealthCause(), a.Refuses, "its agent is "+string(a.Status()))
		}
	}
	occupant := s.Occupant(h)
	if occupant != "" && m.GetSteps() == 0 {
		m.Detail = "it cannot stop while it has " + occupant + s.serviceNames(h)
	}
	return m
}

// serviceNames lists the services on a host that the caller may see, as the end of a sentence.
func (s scalingView) serviceNames(h *scale.Host) string {
	var names []string
	for _, id := range h.Agents {
		for _, svc := range s.v.ServicesOn(id) {
			if s.who.sees(svc.Tenant) {
				names = append(names, svc.Key.String())
			}
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "; another host must take " + strings.Join(names, ", ")
}

func (s scalingView) problem(g *scale.Group) string {
	problem := s.Problem(g)
	if problem != "" && !s.admin {
		return hiddenScaleProblem
	}
	return problem
}

// warnings names the groups with a problem, for the cluster's status.
func (s scalingView) warnings() (warnings []string) {
	for _, g := range s.Groups() {
		problem := s.problem(g)
		if problem != "" && s.who.seesPool(s.v.Pool(g.Pool)) {
			warnings = append(warnings, fmt.Sprintf("group %s cannot scale as it should: %s", g.Key(), problem))
		}
	}
	return warnings
}
