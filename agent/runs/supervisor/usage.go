package supervisor

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Sampling starts early, because most steps are short, and slows down to maxSampleInterval. The figure in
// heartbeats is updated every usagePublishInterval.
const (
	firstSampleDelay     = 250 * time.Millisecond
	maxSampleInterval    = 2 * time.Second
	usagePublishInterval = 5 * time.Second
)

// meter tracks an attempt's resource usage.
type meter struct {
	w       *worker
	runtime runtime.Runtime // nil if the agent lacks the step's executor
	handle  runtime.Handle
	// omitsWork is true for a forge's runner, whose job runs in other containers. Its usage stays unknown.
	omitsWork bool

	mu  sync.Mutex
	sum ci.Usage
}

func newMeter(w *worker) *meter {
	return &meter{
		w: w, runtime: w.sup.deps.Runtimes[w.executor()], handle: w.entry.Handle, sum: w.entry.Usage,
		omitsWork: w.entry.Assignment.Step.ForgeRunner != nil,
	}
}

// run measures until ctx ends, or there is nothing to measure.
func (m *meter) run(ctx context.Context) {
	published := time.Now()
	delays := retry.Backoff{Initial: firstSampleDelay, Max: maxSampleInterval}
	for retry.Pause(ctx, delays.Next()) {
		if !m.sample(ctx) {
			return
		}
		if time.Since(published) >= usagePublishInterval {
			published = time.Now()
			m.w.publishUsage(m.total())
		}
	}
}

// sample measures once, and reports whether sampling should continue.
func (m *meter) sample(ctx context.Context) bool {
	if m.runtime == nil {
		return false
	}
	u, err := m.runtime.Sample(ctx, m.handle)
	if err != nil {
		m.w.logger.Debug("cannot measure a step", "error", err)
		return ci.KindOf(err) != ci.NotFound
	}
	m.record(u)
	return true
}

func (m *meter) record(u ci.Usage) {
	if m.omitsWork {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sum = m.sum.Max(u)
}

func (m *meter) total() ci.Usage {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sum
}

// publishUsage sets the usage for the next heartbeat, without triggering one.
func (w *worker) publishUsage(u ci.Usage) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.status.Usage = u
}

// explainMemory adds the limit and the peak to an out-of-memory outcome, or logs a peak that came close to
// the limit.
func (w *worker) explainMemory(o *Outcome, used ci.Usage) {
	limit := w.entry.Assignment.Step.Resources.Memory
	switch {
	case o.Reason == ci.ReasonOOM && limit > 0 && !strings.HasPrefix(o.Message, engineMemory):
		o.Message += " of " + ci.Size(limit)
		if used.MaxMemory > 0 {
			o.Message += " (" + ci.Size(min(used.MaxMemory, limit)) + " were seen in use)"
		}
	case used.NearLimit(limit):
		w.log.Say("memory peaked at %s of %s", ci.Size(used.MaxMemory), ci.Size(limit))
	}
}
