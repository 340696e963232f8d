package dispatch

import (
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// What agents say of themselves and their steps goes into the log, whose commands are
// small, and what is refused there takes along what came with it: one step's long
// message would keep the heartbeats of all agents from being acknowledged.
const (
	maxNote = 1 << 10 // bytes of a step's message while it runs
	maxLast = 4 << 10 // bytes of an attempt's last word
	maxWord = 256     // bytes of names: a reason, an image's digest
)

// bound cuts the texts of a report. Its outputs are left out where the state has them
// from the exit: with a long list of artifacts they would be too much.
func bound(o *state.ReportAttempt, at *ci.Attempt) {
	o.Message = ci.Cut(o.Message, maxLast)
	o.Reason, o.ImageDigest = ci.Reason(ci.Cut(string(o.Reason), maxWord)), ci.Cut(o.ImageDigest, maxWord)
	o.ServiceDigests = o.ServiceDigests[:min(len(o.ServiceDigests), ci.MaxStepServices)]
	for i, digest := range o.ServiceDigests {
		o.ServiceDigests[i] = ci.Cut(digest, maxWord)
	}
	if at != nil && at.Outcome != 0 && maps.Equal(at.Outputs, o.Outputs) {
		o.Outputs = nil
	}
}

// maxAbout bounds what an agent tells of itself when it registers, in bytes: every
// coordinator keeps it.
const maxAbout = 16 << 10

// modest refuses an agent that tells too much of itself.
func modest(a *ci.Agent) error {
	if len(a.Name) > maxWord {
		return ci.FieldErrorf(ci.Invalid, "name", "cannot register agent %s: its name has %d bytes, the limit is %d", a.ID, len(a.Name), maxWord)
	}
	size := len(a.BootID) + len(a.Version) + len(a.Instance)
	for _, s := range slices.Concat(a.Queues, a.Executors) {
		size += len(s)
	}
	for k, v := range a.Tags {
		size += len(k) + len(v)
	}
	if size > maxAbout {
		return ci.FieldErrorf(ci.Invalid, "tags", "cannot register agent %s: its tags, queues and versions have %d bytes, the limit is %d", a.ID, size, maxAbout)
	}
	return nil
}

// Each session that an agent opens is an entry of the log. It has sessionBurst of them
// in store, and another one every sessionEvery.
const (
	sessionBurst = 20
	sessionEvery = 3 * time.Second
	maxPaced     = 10_000 // agents that are remembered; more make all of them strangers again
)

// paceTable limits how often each agent opens a session.
type paceTable struct {
	mu sync.Mutex
	of map[ci.AgentID]*rate.Limiter
}

func (t *paceTable) allow(id ci.AgentID, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.of == nil || len(t.of) >= maxPaced {
		t.of = map[ci.AgentID]*rate.Limiter{}
	}
	if t.of[id] == nil {
		t.of[id] = rate.NewLimiter(rate.Every(sessionEvery), sessionBurst)
	}
	return t.of[id].AllowN(now, 1)
}
