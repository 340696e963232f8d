package dispatch

import (
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// Size limits for text from agents, in bytes. Raft commands are small, and an oversized one fails its entire
// batch: one step's long message would keep all agents' heartbeats from being acknowledged.
const (
	maxNote         = 1 << 10 // a running step's progress note
	maxFinalMessage = 4 << 10 // an attempt's final message
	maxName         = 256     // an agent name, a reason or an image digest
)

// truncateReport applies the size limits to a report. It omits outputs that the exit report already stored,
// because together with a long list of artifacts they could exceed the command size limit.
func truncateReport(o *state.ReportAttempt, at *ci.Attempt) {
	o.Message = ci.Cut(o.Message, maxFinalMessage)
	o.Reason, o.ImageDigest = ci.Reason(ci.Cut(string(o.Reason), maxName)), ci.Cut(o.ImageDigest, maxName)
	o.ToolCaches = o.ToolCaches[:min(len(o.ToolCaches), len(ci.CacheTools()))]
	for i := range o.ToolCaches {
		o.ToolCaches[i].Tool = ci.Cut(o.ToolCaches[i].Tool, maxName)
	}
	o.ServiceDigests = o.ServiceDigests[:min(len(o.ServiceDigests), ci.MaxStepServices)]
	for i, digest := range o.ServiceDigests {
		o.ServiceDigests[i] = ci.Cut(digest, maxName)
	}
	if at != nil && at.Outcome != 0 && maps.Equal(at.Outputs, o.Outputs) {
		o.Outputs = nil
	}
	o.Caches = caches.WithinLimits(o.Caches)
	if at != nil && len(at.Caches) > 0 {
		o.Caches = nil
	}
	o.Images = runimage.WithinLimits(o.Images)
	if at != nil && len(at.Images) > 0 {
		o.Images = nil
	}
	o.Preparation = o.Preparation[:min(len(o.Preparation), maxPreparationParts)]
	if at != nil && len(at.Preparation) > 0 {
		o.Preparation = nil
	}
	for i, part := range o.Preparation {
		o.Preparation[i].Kind = ci.Cut(part.Kind, maxPartKind)
		o.Preparation[i].Name = ci.Cut(part.Name, maxPartName)
	}
}

// The limits of an attempt's preparation in the state.
const (
	maxPreparationParts = 24
	maxPartKind         = 16
	maxPartName         = 100
)

// maxMetadata limits the metadata in an agent's registration, in bytes. Every coordinator stores it.
const maxMetadata = 16 << 10

// checkRegistrationSize returns an error if an agent's name or metadata is too large.
func checkRegistrationSize(a *ci.Agent) error {
	if len(a.Name) > maxName {
		return ci.FieldErrorf(ci.Invalid, "name", "cannot register agent %s: its name has %d bytes, the limit is %d", a.ID, len(a.Name), maxName)
	}
	size := len(a.BootID) + len(a.Version) + len(a.Instance)
	for _, s := range slices.Concat(a.Queues, a.Executors) {
		size += len(s)
	}
	for k, v := range a.Tags {
		size += len(k) + len(v)
	}
	if size > maxMetadata {
		return ci.FieldErrorf(ci.Invalid, "tags", "cannot register agent %s: its tags, queues and versions have %d bytes, the limit is %d", a.ID, size, maxMetadata)
	}
	return nil
}

// Each registration writes a Raft log entry, so it is rate limited: an agent gets a burst of sessionBurst,
// and then one per sessionInterval.
const (
	sessionBurst    = 20
	sessionInterval = 3 * time.Second
	maxLimiters     = 10_000 // reaching this many agents resets all limiters
)

// sessionLimiter limits how often each agent opens a session.
type sessionLimiter struct {
	mu      sync.Mutex
	byAgent map[ci.AgentID]*rate.Limiter
}

func (t *sessionLimiter) allow(id ci.AgentID, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byAgent == nil || len(t.byAgent) >= maxLimiters {
		t.byAgent = map[ci.AgentID]*rate.Limiter{}
	}
	if t.byAgent[id] == nil {
		t.byAgent[id] = rate.NewLimiter(rate.Every(sessionInterval), sessionBurst)
	}
	return t.byAgent[id].AllowN(now, 1)
}
