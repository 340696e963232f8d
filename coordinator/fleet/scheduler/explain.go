package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// survey groups the fleet's hosts by the rule that keeps each from taking one step.
type survey struct {
	need  *Need
	hosts map[rule][]*Host // the key nil has the hosts that would take the step
	// The hosts that a match rule or an access rule refuses, in the fleet's order.
	mismatched, denied []*Host
}

func (f *Fleet) survey(n *Need) *survey {
	s := &survey{need: n, hosts: map[rule][]*Host{}}
	for _, h := range f.hosts {
		outside := n.Environment != "" && !h.hosts(n.Environment)
		if outside || h.Agent.State == ci.AgentGone {
			continue
		}
		r := f.obstacle(n, h)
		switch {
		case r == (tenantRule{}) && firstRefusal(matchRules, nil, n, h) != nil:
			continue
		case slices.Contains(matchRules, r):
			s.mismatched = append(s.mismatched, h)
		case slices.Contains(accessRules, r):
			s.denied = append(s.denied, h)
		}
		s.hosts[r] = append(s.hosts[r], h)
	}
	return s
}

// explain returns the reason, for display to users, why no agent takes the step. It comes from the hosts
// that pass the most rules.
func (f *Fleet) explain(need Need) WhyNot {
	f.resolve(&need)
	s := f.survey(&need)
	why := s.explainWait()
	note := s.explainArch()
	if note != "" {
		why.Detail = strings.TrimPrefix(why.Detail+"; "+note, "; ")
	}
	return why
}

func (s *survey) explainWait() WhyNot {
	for _, r := range slices.Backward(allRules[len(requirementRules):]) {
		switch {
		case r == (failureRule{}): // the step waits for other hosts, which have the reason
		case s.count(r) > 0:
			return s.explain(r)
		case r == (capacityRule{}) && s.count(nil) > 0: // a host has become free since the pass
			return r.explain(s, nil)
		}
	}
	return s.explainUnsuitable()
}

func (s *survey) count(rules ...rule) (n int) {
	for _, r := range rules {
		n += len(s.hosts[r])
	}
	return n
}

// explain describes a rule that refuses at least one host.
func (s *survey) explain(r rule) WhyNot { return r.explain(s, s.hosts[r][len(s.hosts[r])-1]) }

// explainHost returns why a host does not meet the step's requirements, or the zero value if it does.
func (s *survey) explainHost(h *Host) WhyNot {
	r := cmp.Or(firstRefusal(matchRules, nil, s.need, h), firstRefusal(accessRules, nil, s.need, h))
	if r == nil {
		return WhyNot{}
	}
	return r.explain(s, h)
}

// explainUnsuitable explains a step that no host can run.
func (s *survey) explainUnsuitable() WhyNot {
	n := s.need
	var denial WhyNot
	for _, h := range s.denied {
		if denial.Code != ci.WaitUpgrade { // prefer to suggest an upgrade, which is the simpler remedy
			denial = s.explainHost(h)
		}
	}
	engineless := s.lostEngine()
	switch {
	case engineless != nil:
		return WhyNot{
			Code: ci.WaitNoAgent, Detail: n.describe(),
			Message: fmt.Sprintf("no agent can run it: agent %s: it offers no containers; its Docker engine is unavailable: %s", engineless.Name, engineless.Tags[ci.TagDockerEngine]),
		}
	case denial.Code != "":
		return denial
	case s.count(tenantRule{}) > 0:
		return s.explain(tenantRule{})
	case len(s.mismatched) > 0:
		inQueue := slices.IndexFunc(s.mismatched, func(h *Host) bool { return h.serves(n) })
		h := s.mismatched[max(inQueue, 0)]
		return WhyNot{Code: ci.WaitNoAgent, Message: fmt.Sprintf("no agent can run it: agent %s: %s", h.Agent.Name, s.explainHost(h).Message), Detail: n.describe()}
	case n.Environment != "":
		return WhyNot{
			Code: ci.WaitNoAgent, Message: fmt.Sprintf("environment %s has no host for tenant %s", n.Environment, n.Tenant),
			Detail: fmt.Sprintf("join an agent to one of the pools that `slipway env show %s` lists", n.Environment),
		}
	}
	return WhyNot{Code: ci.WaitNoAgent, Message: "no agent has joined the fleet", Detail: n.describe()}
}

// serves reports whether the host is meant for the step's tenant and queue.
func (h *Host) serves(n *Need) bool {
	return firstRefusal([]rule{tenantRule{}, goneRule{}, queueRule{}}, nil, n, h) == nil
}

// lostEngine returns an agent that would match the step if its Docker engine worked, or nil.
func (s *survey) lostEngine() *ci.Agent {
	for _, h := range s.mismatched {
		if h.Agent.Tags[ci.TagDockerEngine] == "" {
			continue
		}
		repaired := *h
		repaired.Agent = new(*h.Agent)
		repaired.Agent.Executors = append(slices.Clone(h.Agent.Executors), ci.ExecutorDocker)
		if firstRefusal(matchRules, nil, s.need, &repaired) == nil {
			return h.Agent
		}
	}
	return nil
}
