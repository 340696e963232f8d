package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/service"
)

// EgressCut is something that a service's file lets it connect to, and a policy does not.
type EgressCut struct {
	// Rule is an egress rule of the service, and Peer an external peer. Both are
	// empty for a service without rules, which loses all that the policy does not allow.
	Rule string
	Peer string
	// Uncertain is set for a peer that is cut unless its name resolves to an address that the policy allows.
	Uncertain bool
	// Policy names the policy with its version, and Allows is its egress.
	Policy string
	Allows string
}

// Same reports whether two cuts have the same effect, whichever policy causes them.
func (c EgressCut) Same(other EgressCut) bool {
	c.Policy = other.Policy
	return c == other
}

// Target names what is cut.
func (c EgressCut) Target() string {
	switch {
	case c.Rule != "":
		return "the egress rule " + c.Rule
	case c.Peer != "":
		return "the external peer " + c.Peer
	}
	return "all other destinations"
}

// String describes the cut in a clause.
func (c EgressCut) String() string {
	switch {
	case c.Uncertain:
		return fmt.Sprintf("%s cuts %s unless its address is in %s", c.Policy, c.Target(), c.Allows)
	case c.Allows == "none" && c.Rule+c.Peer == "":
		return c.Policy + " cuts all destinations but its peers and resources"
	}
	return fmt.Sprintf("%s allows %s, and cuts %s", c.Policy, c.Allows, c.Target())
}

// EgressCuts returns what policies take from the newest deployment of a service that serves or rolls out.
func EgressCuts(v *View, k service.Key) (cuts []EgressCut) {
	s := v.Service(k)
	if s == nil {
		return nil
	}
	d := v.Deployment(k, cmp.Or(s.Target, s.Current))
	if d == nil || d.Config.Workflow != "" {
		return nil
	}
	for _, bound := range egressBounds(v, s.Tenant, k) {
		add := func(c EgressCut) {
			c.Policy = bound.Policy
			c.Allows = bound.Egress.String()
			cuts = append(cuts, c)
		}
		if d.Config.Egress == nil {
			add(EgressCut{})
		}
		for _, rule := range cmp.Or(d.Config.Egress, &service.Egress{}).Rules {
			if !bound.Egress.Covers(rule) {
				add(EgressCut{Rule: rule.String()})
			}
		}
		for _, p := range d.Config.Peers {
			if p.URL == "" {
				continue
			}
			allowed, certain := bound.Egress.AllowsURL(p.URL)
			if !allowed {
				add(EgressCut{Peer: p.Name, Uncertain: !certain})
			}
		}
	}
	return cuts
}

// CompareCuts returns the cuts that are new, and the targets that no policy cuts any more.
func CompareCuts(before, after []EgressCut) (added []EgressCut, restored []string) {
	for _, c := range after {
		if !slices.ContainsFunc(before, c.Same) {
			added = append(added, c)
		}
	}
	for _, c := range before {
		stillCut := slices.ContainsFunc(after, func(other EgressCut) bool { return other.Target() == c.Target() })
		if !stillCut && !slices.Contains(restored, c.Target()) {
			restored = append(restored, c.Target())
		}
	}
	return added, restored
}
