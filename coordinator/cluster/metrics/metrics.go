// Package metrics exports a coordinator's Prometheus metrics. Most are derived from the
// replicated state. Labels never hold the name of a secret, repository, branch or service.
package metrics

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/coordinator/cluster/clocks"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/memberhealth"
)

// Source is the state as metrics need it.
type Source interface {
	View() *state.View
	Watch() *state.Watcher
}

// Raft is this member's place in the cluster.
type Raft struct {
	Leads     bool
	HasLeader bool
	Voters    int
	Silence   time.Duration // since the leader was heard
	Astray    int           // members whose state was not that of the majority

	Unreachable int // members that do not answer this one
	Dropped     int // former members that can rejoin

	Latency memberhealth.Latency
}

// Config is what metrics are made of.
type Config struct {
	Set    *metric.Set
	Source Source
	Now    func() ci.ClusterTime
	Raft   func() Raft
	// MissingKeys returns the wrapping keys that this member lacks. Optional.
	MissingKeys func() []string
	// StoreProblem returns the bucket's current outage, or nil. Optional.
	StoreProblem func() error
	// MemoryWarnings returns why new runs are refused for lack of memory. Optional.
	MemoryWarnings func() []string
	// Backlog calls count for each queue and reason for which steps wait. Optional.
	Backlog func(count func(queue string, code ci.WaitCode, steps int))
	// Host returns the state of this member's disk and certificates. Optional.
	Host func() memberhealth.Report
	// Clocks returns the offsets of the nodes' clocks. Optional.
	Clocks func() clocks.Report
	// HostWarnings returns the faults of the agents that stay in use. Optional.
	HostWarnings func(*state.View) map[ci.AgentID][]string
}

// Metrics follow the events of the state. All members count the same, so that a sum
// over members is wrong; each begins at 0 with its start.
type Metrics struct {
	cfg      Config
	steps    metric.Counter
	attempts metric.Counter
	wait     metric.Histogram
	took     metric.Histogram
	began    time.Time // wall: what the log tells of earlier times was counted then
	from     state.EventCursor
	outcomes *outcomes
	member   *member
}

// New adds the coordinator's metrics to a set.
func New(cfg Config) *Metrics {
	s := cfg.Set
	m := &Metrics{
		cfg: cfg, began: time.Now(), from: cfg.Source.View().EventsEnd(),
		steps:    s.Counter("slipway_steps_total", "Steps that ended, by their state and reason.", "tenant", "state", "reason"),
		attempts: s.Counter("slipway_attempts_total", "Attempts that ended, by their state and reason: a lost or rejected one is tried again.", "state", "reason"),
		wait:     s.Seconds("slipway_step_wait_seconds", "Time from when an attempt could start until an agent got it.", "queue", "tenant"),
		took:     s.Seconds("slipway_step_duration_seconds", "Duration of an attempt's command.", "queue", "tenant"),
	}
	m.outcomes, m.member = newOutcomes(s, m.began), newMember(s)
	// The alert on them must not miss the first time that the fleet fails.
	for _, reason := range ci.Reasons {
		for _, state := range []ci.AttemptState{ci.AttemptFailed, ci.AttemptRejected, ci.AttemptLost} {
			if reason.Infrastructure() {
				m.attempts.Begin(state.String(), string(reason))
			}
		}
	}
	s.Read(m.read)
	return m
}

// Run counts until ctx ends.
func (m *Metrics) Run(ctx context.Context) error {
	w := m.cfg.Source.Watch()
	defer w.Close()
	for at := m.from; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-w.C():
		}
		changes := w.Changed()
		v := m.cfg.Source.View()
		m.outcomes.update(v, changes)
		v.Events(at, func(c state.EventCursor, when time.Time, e *ci.Event) bool {
			if !when.Before(m.began) {
				m.count(v, e)
			}
			at = c
			return true
		})
	}
}

func (m *Metrics) count(v *state.View, e *ci.Event) {
	switch e.Kind {
	case "step.finished":
		m.steps.Add(string(e.Tenant), e.State, string(e.Reason))
	case "attempt.assigned":
		if a, queue := find(v, e); a != nil {
			m.wait.Add(time.Duration(a.AssignedAt-a.QueuedSince).Seconds(), queue, string(e.Tenant))
		}
	case "attempt.finished":
		m.attempts.Add(e.State, string(e.Reason))
		if a, queue := find(v, e); a != nil && !a.StartedAt.IsZero() && a.FinishedAt.After(a.StartedAt) {
			m.took.Add(a.FinishedAt.Sub(a.StartedAt).Seconds(), queue, string(e.Tenant))
		}
	default:
	}
}

// find returns the attempt of an event as it is now, and its step's queue.
func find(v *state.View, e *ci.Event) (a *ci.Attempt, queue string) {
	run := v.Run(e.Run)
	if run == nil {
		return nil, ""
	}
	s, def := run.Step(e.Step), run.Workflow.Step(e.Step)
	if s == nil || def == nil {
		return nil, ""
	}
	return s.Attempt(e.Attempt), def.Queue
}
