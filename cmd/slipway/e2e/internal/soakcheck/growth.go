package soakcheck

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Resource is something that a daemon must not use more and more of.
type Resource struct {
	Name string
	// Slack is the growth that counts as level. It is absolute, because a share of the total
	// would hide a leak behind the proxy's ballast or the agent's reserved disk space.
	Slack int64
	// Drift is the steady growth per hour that is no leak.
	Drift float64
	// Budget is the growth per hour that the soak's load causes by design. Slack and Drift are added to it.
	Budget float64
}

// The resources that are measured.
var (
	Heap        = Resource{Name: "live heap (KiB)", Slack: 768, Drift: 128}
	Goroutines  = Resource{Name: "goroutines", Slack: 10}
	Descriptors = Resource{Name: "file descriptors", Slack: 8}
	Disk        = Resource{Name: "data directory (KiB)", Slack: 768, Drift: 128}

	// A coordinator keeps pools of Raft connections, which fill in bursts and empty when a peer restarts.
	CoordinatorGoroutines  = Resource{Name: Goroutines.Name, Slack: 24}
	CoordinatorDescriptors = Resource{Name: Descriptors.Name, Slack: 16}
	// A new leader opens up to 30 HTTP connections, which stay idle for 90 s. They are counted apart from its
	// goroutines and file descriptors, which would otherwise depend on the time since it last led.
	IdleConnections = Resource{Name: "idle HTTP connections", Slack: 30}

	// A mirror keeps every commit. The soak pushes up to 300 an hour, and each takes under 1 KiB once it is repacked.
	Mirrors = Resource{Name: "git mirrors (KiB)", Slack: 64, Budget: 300}
	// Service metrics are kept for a day. A host appends 720 samples an hour for each of up to 8 instances, of 0.5 KiB each.
	Metrics = Resource{Name: "service metrics (KiB)", Slack: 64, Budget: 720 * 8 * 0.5}
)

// RaftBuffers returns the bytes that Raft's connections hold, by a heap profile in text form.
// Each connection has 512 KiB, so a few more in the pool would look like a leak or hide one.
// CoordinatorDescriptors bounds their number.
func RaftBuffers(profile string) (size int64) {
	_, records, _ := strings.Cut(profile, "\n")
	for record := range strings.SplitSeq(records, "\n\n") {
		var objects, bytes int64
		if _, err := fmt.Sscanf(record, "%d: %d", &objects, &bytes); err == nil && strings.Contains(record, "bufio.New") && strings.Contains(record, "raft.(*NetworkTransport)") {
			size += bytes
		}
	}
	return size
}

// minSamples is how many samples a third of the test needs for a comparison.
const minSamples = 3

// Series names the samples of one resource of one daemon. A coordinator has one
// for each role, because the leader needs more of everything.
type Series struct {
	Daemon, Role string
	Resource     Resource
}

// Sample is a measurement, at a time since the start of the test.
type Sample struct {
	At    time.Duration
	Value int64
	// Process identifies the process that was measured. It is 0 for files.
	Process int
}

// Level holds the lower quartiles of a series in the middle and the last third of the test, and its trend over both.
type Level struct {
	Series
	Middle, Last int64
	// Trend is unknown if the series has too few samples to be judged.
	Trend Trend
	// Restarted says that the samples are of several processes.
	Restarted bool
}

// warmsUp reports whether a restarted coordinator still uses no more than one that was not restarted did in the
// middle third, in the same role. Its growth is then the filling of caches and pools, which the first third is for.
func (l Level) warmsUp(levels []Level) bool {
	return l.Restarted && l.Role != "" && slices.ContainsFunc(levels, func(warm Level) bool {
		return !warm.Restarted && warm.Trend.Known && warm.Role == l.Role && warm.Resource == l.Resource && l.Last <= warm.Middle
	})
}

// CheckLevels wants each series to be level. A leak raises the lower quartile, and
// builds, snapshots and idle connections do not. A leak that is too slow to exceed the slack
// shows as a trend. The first third is the warm-up.
//
// Each daemon needs enough samples for a trend in one of its roles, and those named by inEveryRole in all.
func CheckLevels(samples map[Series][]Sample, length time.Duration, inEveryRole ...string) (levels []Level, v Violations) {
	all := slices.SortedFunc(maps.Keys(samples), func(a, b Series) int {
		return cmp.Or(cmp.Compare(a.Daemon, b.Daemon), cmp.Compare(a.Role, b.Role), cmp.Compare(a.Resource.Name, b.Resource.Name))
	})
	for _, s := range all {
		var thirds [3][]Sample
		for _, sample := range samples[s] {
			third := min(2, 3*sample.At/length)
			thirds[third] = append(thirds[third], sample)
		}
		if len(thirds[1]) < minSamples || len(thirds[2]) < minSamples {
			levels = append(levels, Level{Series: s})
			continue
		}
		judged := slices.Concat(thirds[1], thirds[2])
		restarted := judged[0].Process != judged[len(judged)-1].Process
		levels = append(levels, Level{s, lowerQuartile(thirds[1]), lowerQuartile(thirds[2]), trendOf(judged), restarted})
	}
	for _, l := range levels {
		s := l.Series
		budget := int64(s.Resource.Budget * length.Hours() / 3)
		switch {
		case l.warmsUp(levels):
		case l.Last-l.Middle > budget+s.Resource.Slack:
			v.add("%s: %s grew from %d to %d", s.Name(), s.Resource.Name, l.Middle, l.Last)
		case l.Trend.AtLeast > s.Resource.Budget+s.Resource.Drift:
			v.add("%s: %s grows steadily, by %.0f an hour (at least %.0f)", s.Name(), s.Resource.Name, l.Trend.Rate, l.Trend.AtLeast)
		}
	}
	for _, s := range all {
		judged := slices.ContainsFunc(levels, func(l Level) bool {
			roleCounts := l.Role == s.Role || !slices.Contains(inEveryRole, s.Daemon)
			return l.Daemon == s.Daemon && l.Resource == s.Resource && roleCounts && l.Trend.Known
		})
		if !judged {
			v.add("%s: too few samples of %s; run for longer", s.Name(), s.Resource.Name)
		}
	}
	return levels, v
}

// Name returns the daemon with its role.
func (s Series) Name() string { return strings.TrimSuffix(s.Daemon+" as "+s.Role, " as ") }

func lowerQuartile(samples []Sample) int64 {
	values := make([]int64, len(samples))
	for i, s := range samples {
		values[i] = s.Value
	}
	slices.Sort(values)
	return values[len(values)/4]
}
