package scheduler

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// A step without the tag arch gets its architecture from the hosts and groups that suit it. Their load and
// health have no part in that, so the same step runs on the same architecture whichever slot is free.

// archChoices caches the architecture of each lane until a host or a group offers something else.
type archChoices struct {
	valid  bool
	mixed  bool // the hosts and groups have several architectures
	byLane map[archKey]string
}

// archKey has a lane, and the requirements that can change while its steps wait.
type archKey struct {
	laneKey
	restricted bool
	resources  ci.Resources
}

// setArch sets the architecture that a step must get. It leaves it empty if there is no choice, or if the step's tag
// or its image decides; see failureRule.
func (f *Fleet) setArch(n *Need) {
	n.arch = ""
	if !f.arches.valid {
		f.arches = archChoices{valid: true, mixed: f.isMixed(), byLane: map[archKey]string{}}
	}
	tag, tagged := n.Tags[ci.TagArch]
	follows := tag == ci.AnyArch && n.preferredArch != ""
	decided := (tagged && !follows) || len(n.failed.platforms) > 0
	if decided || !f.arches.mixed {
		return
	}
	key := archKey{n.lane, n.Restricted, n.Resources}
	arch, cached := f.arches.byLane[key]
	if !cached {
		arch = f.chooseArch(*n)
	}
	if !cached && n.lane.class != "" {
		if len(f.arches.byLane) >= maxIndexEntries {
			clear(f.arches.byLane)
		}
		f.arches.byLane[key] = arch
	}
	n.arch = arch
}

func (f *Fleet) isMixed() bool {
	seen := map[string]bool{}
	for _, h := range f.hosts {
		seen[h.arch] = true
	}
	for _, g := range f.groups {
		for _, offer := range g.Offers() {
			seen[platform.Arch(g.AgentOf(offer))] = true
		}
	}
	return len(seen) > 1
}

func (f *Fleet) chooseArch(n Need) string {
	return platform.Choose(n.preferredArch, func(arch string) bool {
		n.arch = arch
		return f.offers(&n)
	})
}

// offers reports whether a host or a group suits a step.
func (f *Fleet) offers(n *Need) bool {
	hasHost := slices.ContainsFunc(f.hosts, func(h *Host) bool { return h.arch == n.arch && h.withoutOutages().runs(n) })
	return hasHost || slices.ContainsFunc(f.groups, func(g *group) bool { return f.groupOffer(g, n) != nil })
}

// groupOffer returns the host that a group is expected to provide for a step, or nil.
func (f *Fleet) groupOffer(g *group, n *Need) *Host {
	o := f.outlook(g, n)
	if g.Max == 0 || !o.promising() {
		return nil
	}
	return o.host
}

// withoutOutages returns the host as it is when its engines and its proxy work.
func (h *Host) withoutOutages() *Host {
	engineDown := h.Agent.Tags[ci.TagDockerEngine] != ""
	privateDown := strings.HasPrefix(h.Agent.Tags[ci.TagPrivateEngines], ci.PrivateEnginesFailing)
	proxyDown := h.hosting != nil && !h.proxy
	if !engineDown && !privateDown && !proxyDown {
		return h
	}
	r := h.repaired(engineDown)
	if privateDown {
		r.Agent.Capabilities = append(slices.Clone(r.Agent.Capabilities), ci.CapPrivateEngine)
	}
	return r
}

// offersSame reports whether the requirements of every step treat two states of a host alike.
func (h *Host) offersSame(o *Host) bool {
	a, b := h.Agent, o.Agent
	if h.Pool != o.Pool || h.hosting != o.hosting || h.proxy != o.proxy || h.scaled != o.scaled {
		return false
	}
	if a == b {
		return true
	}
	sameLists := slices.Equal(a.Queues, b.Queues) && slices.Equal(a.Executors, b.Executors) && slices.Equal(a.Capabilities, b.Capabilities)
	return sameLists && a.State == b.State && a.Capacity == b.Capacity && maps.Equal(a.Tags, b.Tags)
}

// archRule requires the architecture that Fleet.setArch has chosen.
type archRule struct{}

func (archRule) key(n *Need) string { return n.preferredArch }

func (archRule) refuses(_ *Fleet, n *Need, h *Host) bool { return n.arch != "" && n.arch != h.arch }

func (archRule) explain(s *survey, h *Host) WhyNot {
	return mismatch("it is %s, and the step runs on %s", h.arch, s.need.arch)
}

func (archRule) unchanged(last, next *request) bool { return last.arch == next.arch }

// explainArch tells why a step does not use a suitable host of another architecture, or returns "".
func (s *survey) explainArch() string {
	n := *s.need
	n.arch = ""
	i := slices.IndexFunc(s.hosts[archRule{}], func(h *Host) bool { return h.runs(&n) })
	switch {
	case i < 0:
		return ""
	case n.preferredArch == s.need.arch:
		return fmt.Sprintf("it needs %s, like the attempt that it follows", s.need.arch)
	}
	return fmt.Sprintf("a step without the tag arch runs on %s; `tags: { arch: any }` also allows %s", s.need.arch, s.hosts[archRule{}][i].arch)
}

// preferredArch returns the architecture of the attempt that a debug run repeats, or of the files that a step with
// ci.AnyArch inherits. It returns "" for other steps.
func preferredArch(r *ci.Run, rendered *ci.Step, inherited holders) string {
	switch {
	case r.Debug != nil:
		return platform.ArchOf(r.Debug.Platform)
	case rendered.Tags[ci.TagArch] == ci.AnyArch:
		return inherited.arch
	default:
		return ""
	}
}

// Platforms returns the platforms, as stepenv.HostOf names them, of the hosts that a step of a run can get.
func Platforms(v *state.View, r *ci.Run, def *ci.Step) (platforms []string) {
	rendered, err := expr.RenderPlace(r, def)
	if err != nil {
		return nil
	}
	rendered = expr.RenderImages(r, rendered)
	attempt := &ci.Attempt{}
	n := needOf(r, def, &rendered, attempt)
	n.preferredArch = preferredArch(r, &rendered, holdersOf(r, &rendered, attempt))
	n.applyTenant(&quotas{view: v}, def, rendered.Reservation(rendered.Resources))
	f := NewFleet(v, v.Stamp().Cluster)
	f.setArch(&n)
	hosts := slices.DeleteFunc(slices.Clone(f.hosts), func(h *Host) bool { return !h.withoutOutages().runs(&n) })
	for _, g := range f.groups {
		h := f.groupOffer(g, &n)
		if h != nil {
			hosts = append(hosts, h)
		}
	}
	for _, h := range hosts {
		platforms = append(platforms, stepenv.HostOf(h.Agent).Platform)
	}
	slices.Sort(platforms)
	return slices.Compact(platforms)
}
