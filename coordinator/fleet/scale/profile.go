package scale

import (
	"cmp"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// TagInstance is the tag with which an agent names its EC2 instance.
const TagInstance = "instance_id"

// unknownSize stands for a size that neither the settings nor a host have given. Every step fits it.
const unknownSize = 1 << 50

// Profile describes what a host offers to steps.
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

// With returns a new profile with the most that p and an agent offer. p may be nil.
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
