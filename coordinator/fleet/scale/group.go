// Package scale has the records of pools that scale, and the pure decisions about their hosts.
//
// The state stores the records and guards each Change. The scheduler computes the Demand. Package scaler
// runs the loop, and calls the drivers.
package scale

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Defaults and limits of groups.
const (
	DefaultGroup       = "default"
	DefaultQueue       = "default"
	DefaultIdle        = 5 * time.Minute
	DefaultJoinTimeout = 10 * time.Minute

	MaxGroups = 200
	MaxHosts  = 1000 // of one group
	MaxText   = 1024 // bytes of a reason or an error
	maxSlots  = 1024
	maxQueues = 64
)

// Key names a group as POOL/GROUP.
type Key string

// KeyOf returns the key of a pool's group.
func KeyOf(pool, group string) Key { return Key(pool + "/" + group) }

// Group is a set of equal hosts that one driver starts and stops. Its field names are stored.
type Group struct {
	Pool string
	Name string
	Spec
	// Generation counts refreshes and changes of Shape. A host of an earlier one is outdated.
	Generation int
	// Removing retires all hosts and then deletes the group. With Abandon, the driver need not confirm their stops.
	Removing bool
	Abandon  bool
	// Recent has the latest hosts that have joined, oldest first. Below state level 7, Profile takes its place.
	Recent  []Offer `json:",omitempty"`
	Profile *Profile

	// Round counts all failures, and Failures those since a host was last proven. Hosts that were
	// requested in the same round fail together, and count once.
	Round    int
	Failures int
	Failure  string // the latest, until a new host works
	// Paused is set by a failure. The group then tries one host at a time, with backoff, and other groups take its demand.
	Paused bool
	// Unfit is the latest Situation.Unfit.
	Unfit string `json:",omitempty"`
	// DriverError is why the driver cannot list or stop hosts now.
	DriverError string

	Decisions []Decision // the latest, oldest first
}

// Key returns the group's key.
func (g *Group) Key() Key { return KeyOf(g.Pool, g.Name) }

// Limit returns the number of hosts that the group may have now.
func (g *Group) Limit() int {
	if g.Removing {
		return 0
	}
	return g.Max
}

// Spec is what an administrator sets.
type Spec struct {
	Driver
	Shape
	Min         int
	Max         int
	Spare       int // idle hosts to keep
	Idle        time.Duration
	JoinTimeout time.Duration
	SingleUse   bool
}

// Shape is what each host offers to steps. A zero size is the host's own.
type Shape struct {
	Slots    int
	MilliCPU int64
	Memory   int64
	Queues   []string
	Tags     map[string]string
}

// Equal reports whether two shapes are the same.
func (s Shape) Equal(o Shape) bool {
	sameSize := s.Slots == o.Slots && s.MilliCPU == o.MilliCPU && s.Memory == o.Memory
	return sameSize && slices.Equal(s.Queues, o.Queues) && maps.Equal(s.Tags, o.Tags)
}

// Decision is a line of a group's history.
type Decision struct {
	At     time.Time
	Text   string
	Failed bool // Text can quote the driver
}

// Sample has the highest numbers of one minute. They hold until the next sample.
type Sample struct {
	At      time.Time
	Hosts   int
	Running int // steps
	Waiting int // steps
}

var (
	namePattern   = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
	rolePattern   = lazyregexp.New(`^arn:aws[a-z-]*:iam::\d{12}:role/[!-~]{1,576}$`)
	regionPattern = lazyregexp.New(`^[a-z]{2,8}(-[a-z]{2,16}){1,2}-\d$`)
)

// CheckName returns an error if a group cannot have this name.
func CheckName(name string) error {
	if !namePattern.MatchString(name) {
		return invalid("group", "%.80q is not a valid group name: use up to 63 letters, digits, dots, dashes and underscores", name)
	}
	return nil
}

// Check returns the first invalid setting.
func (s Spec) Check() error {
	err := s.check()
	if err != nil {
		return err
	}
	switch {
	case s.Max < 0 || s.Max > MaxHosts:
		return invalid("max", "max is %d; it must be from 0 to %d", s.Max, MaxHosts)
	case s.Min < 0 || s.Min > s.Max:
		return invalid("min", "min is %d; it must be from 0 to max, which is %d", s.Min, s.Max)
	case s.Spare < 0 || s.Spare > s.Max:
		return invalid("spare", "spare is %d; it must be from 0 to max, which is %d", s.Spare, s.Max)
	case s.Idle < time.Second || s.Idle > 24*time.Hour:
		return invalid("idle_seconds", "the idle time is %s; it must be from 1s to 24h", s.Idle)
	case s.JoinTimeout < 5*time.Second || s.JoinTimeout > 2*time.Hour:
		return invalid("join_timeout_seconds", "the join timeout is %s; it must be from 5s to 2h", s.JoinTimeout)
	case s.Slots < 0 || s.Slots > maxSlots:
		return invalid("slots", "slots is %d; it must be from 1 to %d, or 0 for the agent's own number", s.Slots, maxSlots)
	case s.SingleUse && s.Slots != 1:
		return invalid("slots", "a single-use host runs one step, so slots must be 1, not %d", s.Slots)
	case s.MilliCPU < 0 || s.MilliCPU > 4096_000:
		return invalid("cpus", "a host's CPUs must be from 0 to 4096")
	case s.Memory != 0 && (s.Memory < 64<<20 || s.Memory > unknownSize):
		return invalid("memory", "a host cannot have %d bytes of memory; give a unit, as in 16Gi", s.Memory)
	case len(s.Queues) == 0 || len(s.Queues) > maxQueues || slices.ContainsFunc(s.Queues, badQueue):
		return invalid("queues", "a group serves 1 to %d queues, and each needs a name of up to 128 bytes without spaces or commas", maxQueues)
	case s.Tags[TagInstance] != "":
		return invalid("tags", "the tag %s identifies one host, so a group cannot set it", TagInstance)
	}
	return nil
}

func badQueue(name string) bool {
	return name == "" || len(name) > 128 || strings.ContainsAny(name, ", \t\r\n")
}

func invalid(field, format string, args ...any) error {
	return ci.FieldErrorf(ci.Invalid, field, format, args...)
}

// String describes the settings, for the audit log.
func (s Spec) String() string {
	parts := []string{
		strings.Join(strings.Fields("driver "+s.Command+s.ASG+" "+s.Region+" "+s.Role), " "),
		fmt.Sprintf("%d to %d hosts, %d spare, idle %s, join timeout %s", s.Min, s.Max, s.Spare, s.Idle, s.JoinTimeout),
		fmt.Sprintf("%d slots, %g CPUs, %d MiB", s.Slots, float64(s.MilliCPU)/1000, s.Memory>>20),
		"queues " + strings.Join(s.Queues, " "),
	}
	for _, key := range slices.Sorted(maps.Keys(s.Tags)) {
		parts = append(parts, key+"="+s.Tags[key])
	}
	if s.SingleUse {
		parts = append(parts, "single-use")
	}
	return strings.Join(parts, ", ")
}
