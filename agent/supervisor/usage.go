package supervisor

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// How often a step is measured: soon at first, since most steps are short, then
// at most so often. Heartbeats carry a new figure every tellUsage.
const (
	sampleFirst = 250 * time.Millisecond
	sampleMost  = 2 * time.Second
	tellUsage   = 5 * time.Second
)

// meter keeps what an attempt has used.
type meter struct {
	w       *worker
	sampler runtime.Sampler // nil: the runtime cannot tell
	handle  runtime.Handle

	mu  sync.Mutex
	sum ci.Usage
}

func newMeter(w *worker, rt runtime.Runtime) *meter {
	m := &meter{w: w, handle: w.entry.Handle, sum: w.entry.Usage}
	m.sampler, _ = rt.(runtime.Sampler)
	return m
}

// run measures until ctx ends, or there is nothing to measure.
func (m *meter) run(ctx context.Context) {
	told := time.Now()
	delays := retry.Backoff{Initial: sampleFirst, Max: sampleMost}
	for retry.Pause(ctx, delays.Next()) {
		if !m.sample(ctx) {
			return
		}
		if time.Since(told) >= tellUsage {
			told = time.Now()
			m.w.mention(m.total())
		}
	}
}

// sample measures once, and tells whether it pays to do so again.
func (m *meter) sample(ctx context.Context) bool {
	if m.sampler == nil {
		return false
	}
	u, err := m.sampler.Sample(ctx, m.handle)
	if err != nil {
		m.w.rlog.Debug("cannot measure a step", "error", err)
		return ci.KindOf(err) != ci.NotFound
	}
	m.take(u)
	return true
}

func (m *meter) take(u ci.Usage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sum = m.sum.Max(u)
}

func (m *meter) total() ci.Usage {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sum
}

// mention changes what the next heartbeat says, without one for this alone.
func (w *worker) mention(u ci.Usage) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.news.Usage = u
}

// sayMemory tells of memory that came close to its limit, and puts the figures
// to a step that ran out of it.
func (w *worker) sayMemory(o *Outcome, used ci.Usage) {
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
