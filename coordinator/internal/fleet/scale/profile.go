package scale

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// TagInstance is the tag with which an agent names its EC2 instance.
const TagInstance = "instance_id"

const (
	// unknownSize stands for a size that neither the settings nor a host have given. Every step fits it.
	unknownSize = 1 << 50
	// unknownSlots is the least that an agent has by default.
	unknownSlots = 2
	// ProfileTrust is how long after the last join a group is known to lack an executor or capability.
	// Its machine image may then have changed, so one host may start to find out.
	ProfileTrust = 30 * time.Minute
)

// Profile is the most that a group's hosts have offered. It keeps a step that the real hosts
// cannot run from starting more of them, while one broken host does not lower it.
type Profile struct {
	Slots        int
	Capacity     ci.Resources
	Executors    []string
	Capabilities []ci.Capability
	Tags         map[string]string // of the latest host
	Version      string
	Updated      ci.ClusterTime
}

// hostTags differ between the hosts of a group.
var hostTags = []string{"hostname", "zone", TagInstance, ci.TagDockerEngine}

// With returns a new profile that includes an agent. p may be nil.
func (p *Profile) With(a *ci.Agent, now ci.ClusterTime) *Profile {
	old := cmp.Or(p, &Profile{})
	next := &Profile{
		Slots: a.Slots, Tags: maps.Clone(a.Tags), Version: a.Version, Updated: now,
		Executors: union(old.Executors, a.Executors), Capabilities: union(old.Capabilities, a.Capabilities),
		Capacity: ci.Resources{
			MilliCPU: max(old.Capacity.MilliCPU, a.Capacity.MilliCPU),
			Memory:   max(old.Capacity.Memory, a.Capacity.Memory),
			Disk:     max(old.Capacity.Disk, a.Capacity.Disk),
		},
	}
	for _, tag := range hostTags {
		delete(next.Tags, tag)
	}
	return next
}

func union[T cmp.Ordered](a, b []T) []T {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// Apply gives an agent the shape, so that a driver need not configure it. The agent never offers more than it has.
func (s Shape) Apply(a *ci.Agent) {
	a.Temporary = true
	a.Queues = s.Queues
	a.Slots = cmp.Or(s.Slots, a.Slots)
	a.Capacity.MilliCPU = min(a.Capacity.MilliCPU, cmp.Or(s.MilliCPU, unknownSize))
	a.Capacity.Memory = min(a.Capacity.Memory, cmp.Or(s.Memory, unknownSize))
	if len(s.Tags) > 0 {
		tags := map[string]string{}
		maps.Copy(tags, a.Tags)
		maps.Copy(tags, s.Tags)
		a.Tags = tags
	}
}

// Template returns the agent that a new host is expected to have. Without a profile, or if
// optimistic is set, it has every executor and capability.
func (g *Group) Template(optimistic bool) *ci.Agent {
	a := &ci.Agent{
		Name: "of group " + string(g.Key()), Pool: g.Pool, State: ci.AgentReady,
		Slots: unknownSlots, Capacity: ci.Resources{MilliCPU: unknownSize, Memory: unknownSize},
		Tags:      map[string]string{"os": "linux", "arch": "amd64"},
		Executors: []string{ci.ExecutorDocker, ci.ExecutorProcess}, Capabilities: ci.Capabilities(),
	}
	p := g.Profile
	if p != nil {
		a.Slots = p.Slots
		a.Capacity = p.Capacity
		a.Tags = p.Tags
		a.Version = p.Version
	}
	if p != nil && !optimistic {
		a.Executors = p.Executors
		a.Capabilities = p.Capabilities
	}
	g.Apply(a)
	return a
}
