package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// renderEgress returns the limits of a service and what they have blocked, or nil if there is neither.
func renderEgress(v *state.View, s *service.Service) *pb.ServiceEgress {
	limits := egressToShow(v, s)
	blocked := stillBlocked(v, s, limits)
	if limits.Own == nil && len(limits.Bounds)+len(blocked) == 0 {
		return nil
	}
	out := &pb.ServiceEgress{}
	if limits.Own != nil {
		out.Limits = append(out.Limits, renderEgressLimit(policy.SourceServiceFile, limits.Own))
	}
	for _, bound := range limits.Bounds {
		out.Limits = append(out.Limits, renderEgressLimit(bound.Policy, &bound.Egress))
	}
	for _, c := range blocked {
		m := &pb.BlockedConnection{
			Destination: c.To.String(), Service: c.service, Agent: c.Agent, LastAt: timestamppb.New(time.Unix(c.At, 0)),
			BlockedBy: policy.SourceServiceFile,
		}
		if bound := limits.Exceeded(c.To); bound != nil {
			m.BlockedBy = bound.Policy
		}
		out.Blocked = append(out.Blocked, m)
	}
	return out
}

// egressToShow returns the limits of a service, which are empty if it has none.
func egressToShow(v *state.View, s *service.Service) *service.EgressLimits {
	if limits := state.EgressOf(v, s.Key); limits != nil {
		return limits
	}
	return &service.EgressLimits{}
}

func renderEgressLimit(source string, e *service.Egress) *pb.EgressLimit {
	out := &pb.EgressLimit{Source: source}
	for _, rule := range e.Rules {
		out.Rules = append(out.Rules, rule.String())
	}
	return out
}

// blockedConnection is one of a service, or of one of its databases.
type blockedConnection struct {
	service.BlockedConnection
	service string
}

// stillBlocked leaves out the connections from before the current deployment that its limits allow.
// Those of a later deployment stay, because they may be why it failed.
func stillBlocked(v *state.View, s *service.Service, limits *service.EgressLimits) (list []blockedConnection) {
	var since time.Time
	if current := v.Deployment(s.Key, s.Current); current != nil {
		since = current.FinishedAt
	}
	sources := []*service.Service{s}
	for _, db := range state.DataOf(v).DatabasesOf(s.Key) {
		if companion := v.Service(db.Key); companion != nil {
			sources = append(sources, companion)
		}
	}
	for _, source := range sources {
		for _, c := range source.Blocked {
			allowed := limits.Own.Covers(c.To) && limits.Exceeded(c.To) == nil
			ofLater := s.Last != s.Current && c.At >= since.Unix()
			if !allowed || ofLater {
				list = append(list, blockedConnection{c, source.Key.Service})
			}
		}
	}
	return list
}

// externalPeerState returns ServicePeer.state for the URL of an external peer, and the policy that causes it.
func externalPeerState(limits *service.EgressLimits, url string) (peerState, by string) {
	for _, bound := range limits.Bounds {
		allowed, certain := bound.Egress.AllowsURL(url)
		switch {
		case allowed:
		case certain:
			return "refused", bound.Policy
		default:
			peerState = "restricted"
			by = bound.Policy
		}
	}
	return peerState, by
}

// egress names the rules that a policy cuts, and the connections that were blocked since a deployment began.
func (w *serviceWarnings) egress(v *state.View, s *service.Service, d *service.Deployment) {
	limits := egressToShow(v, s)
	if d.Config.Egress != nil {
		for _, rule := range d.Config.Egress.Rules {
			if bound := limits.Exceeded(rule); bound != nil {
				w.add("egress_bounded", "the egress rule %s exceeds %s, so a part of it has no effect", rule, bound.Policy)
			}
		}
	}
	for _, p := range d.Config.Peers {
		if p.URL == "" {
			continue
		}
		peerState, by := externalPeerState(limits, p.URL)
		if peerState == "refused" {
			w.add("egress_bounded", "%s refuses calls to the external peer %s; ask an administrator to allow its address in the policy", by, p.Name)
		}
	}
	before := previousDeployment(v, d)
	if d.Kind == service.KindRollback && d.Config.Egress == nil && before != nil && before.Config.Egress != nil {
		w.add("egress_removed", "this rollback removes the service's egress rules, because its release has none")
	}
	var own, bounded []string
	for _, c := range stillBlocked(v, s, limits) {
		switch {
		case d.Number == 0 || c.At < d.StartedAt.Unix():
		case limits.Exceeded(c.To) != nil:
			bounded = append(bounded, c.To.String())
		default:
			own = append(own, c.To.String())
		}
	}
	w.blocked(own, "add them to `egress`")
	w.blocked(bounded, "ask an administrator to allow them in the policy")
}

func (w *serviceWarnings) blocked(destinations []string, remedy string) {
	if len(destinations) == 0 {
		return
	}
	slices.Sort(destinations)
	list := ci.Cut(strings.Join(slices.Compact(destinations), ", "), 300)
	w.add("egress_blocked", "connections to %s were blocked; if the service needs them, %s", list, remedy)
}

// egressWarnings lists the running services that a policy's egress would stop or cut off from a resource.
func egressWarnings(v *state.View, p *policy.Policy, file string) (warnings []*pb.Problem) {
	add := func(code, hint, format string, args ...any) {
		warnings = append(warnings, &pb.Problem{
			File: ci.Cut(cmp.Or(file, "policy.yaml"), spec.MaxName), Severity: string(spec.Warning), Code: code,
			Message: fmt.Sprintf(format, args...), Hint: hint,
		})
	}
	if p.Egress == nil {
		return nil
	}
	for _, s := range v.Services() {
		env, d := v.Environment(s.Key.Environment), v.Deployment(s.Key, s.Current)
		if d == nil || len(warnings) >= maxUnguardedWarnings || !p.Selects(s.Tenant, s.Key.Owner().Service, env.Name, string(env.Tier)) {
			continue
		}
		if len(d.Config.Buckets)+len(d.Config.Stacks) > 0 && state.EgressOf(v, s.Key) == nil {
			add("egress_needs_restart", "run `slipway service restart`",
				"the running instances of %s reach its cloud resources only if the policy allows their addresses", s.Key)
		}
	}
	return warnings
}
