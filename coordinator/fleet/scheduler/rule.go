package scheduler

import (
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// rule is one reason why a host does not take a step. DESIGN.md describes how rules are used.
type rule interface {
	// key encodes the parts of a need that refuses reads. Steps with equal keys share a lane, and one
	// refusal stands for the entire lane.
	key(n *Need) string
	// refuses must be cheap: a pass may call it for every lane and host. f is nil for a requirement.
	refuses(f *Fleet, n *Need, h *Host) bool
	// explain describes for users why the rule refuses h.
	explain(s *survey, h *Host) WhyNot
}

// keyless is embedded by rules that treat all steps of a tenant alike.
type keyless struct{}

func (keyless) key(*Need) string { return "" }

// volatileRule is a rule whose result can differ within a lane although the host has not changed.
type volatileRule interface {
	// unchanged reports whether each host that the rule refused for the last request is also refused for next.
	unchanged(last, next *request) bool
}

// request is a need at the time of a pass.
type request struct {
	Need
	now ci.ClusterTime
}

// The rules in the order of their checks. Each list extends the previous one.
var (
	requirementRules  = slices.Concat([]rule{tenantRule{}}, matchRules, accessRules)
	availabilityRules = slices.Concat(requirementRules, statusRules)
	allRules          = slices.Concat(availabilityRules, loadRules)
)

var volatileRules = func() (volatile []volatileRule) {
	for _, r := range allRules {
		if v, ok := r.(volatileRule); ok {
			volatile = append(volatile, v)
		}
	}
	return volatile
}()

// firstRefusal returns the first rule that refuses the host, or nil.
func firstRefusal(rules []rule, f *Fleet, n *Need, h *Host) rule {
	for _, r := range rules {
		if r.refuses(f, n, h) {
			return r
		}
	}
	return nil
}

// obstacle returns the rule that keeps a host from taking a step now, or nil. Placement, its explanation and
// the forecast all use it. The caller must first call Fleet.resolve on the need.
func (f *Fleet) obstacle(n *Need, h *Host) rule { return firstRefusal(allRules, f, n, h) }

// available reports whether the host would take the step, apart from its load and the step's earlier failures.
func (f *Fleet) available(n *Need, h *Host) bool {
	return firstRefusal(availabilityRules, f, n, h) == nil
}

// matches reports whether the agent could run the step if it were idle and healthy.
func (h *Host) matches(n *Need) bool { return firstRefusal(requirementRules, nil, n, h) == nil }

// eligible reports whether the host would take the step if it had enough free capacity.
func (f *Fleet) eligible(n *Need, h *Host) bool {
	return !slices.ContainsFunc(allRules, func(r rule) bool { return r != (capacityRule{}) && r.refuses(f, n, h) })
}

// class returns a key that is equal for needs with the same requirements. It ignores preferences.
func (n *Need) class() string {
	var b strings.Builder
	for _, r := range allRules {
		key := r.key(n)
		b.WriteString(strconv.Itoa(len(key)))
		b.WriteByte(':')
		b.WriteString(key)
	}
	return b.String()
}

// refusedSame reports whether every host that refused last also refuses next, unless it has improved.
func refusedSame(last, next *request) bool {
	for _, r := range volatileRules {
		if !r.unchanged(last, next) {
			return false
		}
	}
	return true
}
