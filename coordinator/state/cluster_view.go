package state

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// View is the entire state after one entry. It is immutable, so any number of goroutines may read it for any length
// of time. Callers must not modify the rows that it returns.
type View struct {
	t     tables
	clock walltime.History
}

// AttemptRef names an attempt.
type AttemptRef struct {
	Run     ci.RunID
	Step    string
	Attempt ci.AttemptID
}

// Load is the capacity reserved on an agent. An attempt frees its slot, CPU and memory when its process exits, before
// its uploads finish.
type Load struct {
	Slots     int
	Resources ci.Resources
}

// Index returns the index of the last entry applied.
func (v *View) Index() uint64 { return v.t.meta.Index }

// Stamp returns the time of the last entry applied.
func (v *View) Stamp() Stamp { return v.t.meta.Stamp }

// Cluster returns the cluster's identity; its ID is empty before cluster.init.
func (v *View) Cluster() Cluster { return v.t.meta.Cluster }

// Fence returns the last fence issued.
func (v *View) Fence() uint64 { return v.t.meta.Fence }

// Quarantined returns how many entries panicked and were rolled back, and the indexes of the last hundred. A nonzero
// count indicates a bug.
func (v *View) Quarantined() (n uint64, last []uint64) {
	return v.t.meta.QuarantineN, v.t.meta.Quarantined
}

// Run returns a run, or nil.
func (v *View) Run(id ci.RunID) *ci.Run {
	r, _ := v.t.runs.get(id)
	return r
}

// Runs returns how many runs there are.
func (v *View) Runs() int { return v.t.runs.len() }

// RunsDesc calls fn for each run, newest first, until fn returns false. If before is set, it visits only older runs.
func (v *View) RunsDesc(before ci.RunID, fn func(*ci.Run) bool) {
	each := func(_ ci.RunID, r *ci.Run) bool { return fn(r) }
	if before == "" {
		v.t.runs.reverse(each)
		return
	}
	v.t.runs.descend(before, each)
}

// ActiveRuns calls fn for each run that is unfinished or has a live attempt, oldest first, until fn returns false.
func (v *View) ActiveRuns(fn func(*ci.Run) bool) {
	v.t.runs.indexes[runsActive].ascend("", func(id string) bool {
		return fn(v.Run(ci.RunID(id)))
	})
}

// ActiveRunsAfter returns the IDs of up to limit active runs that are newer than after, oldest first.
func ActiveRunsAfter(v *View, after ci.RunID, limit int) (ids []ci.RunID) {
	v.t.runs.indexes[runsActive].set.Ascend(string(after)+sep, func(id string) bool {
		if len(ids) == limit {
			return false
		}
		ids = append(ids, ci.RunID(id))
		return true
	})
	return ids
}

// HeldRuns returns the runs of which an agent holds an attempt, oldest first.
func HeldRuns(v *View) []ci.RunID { return runsIn(v.t.runs.indexes[runsLive], 1) }

// LinkedRuns returns the runs with a trigger or deploy step that waits for its result, and the
// unfinished runs that a trigger step started, oldest first.
func LinkedRuns(v *View) []ci.RunID { return runsIn(v.t.runs.indexes[runsLinked], 0) }

// runsIn returns the distinct run IDs in one field of an index's keys.
func runsIn(x index, field int) (ids []ci.RunID) {
	x.ascend("", func(key string) bool {
		ids = append(ids, ci.RunID(split(key)[field]))
		return true
	})
	slices.Sort(ids)
	return slices.Compact(ids)
}

// maxFound bounds the results of FindRun: more than one is ambiguous anyway.
const maxFound = 10

// FindRun returns up to ten runs whose ID begins or ends with part. Only runs that pass visible count, so that other
// tenants' runs cannot crowd out the caller's. An exact match is returned alone.
func (v *View) FindRun(part string, visible func(*ci.Run) bool) []*ci.Run {
	if part == "" {
		return nil
	}
	if r := v.Run(ci.RunID(part)); r != nil && visible(r) {
		return []*ci.Run{r}
	}
	var out []*ci.Run
	add := func(r *ci.Run) bool {
		if visible(r) && !slices.Contains(out, r) {
			out = append(out, r)
		}
		return len(out) < maxFound
	}
	v.t.runs.ascend(ci.RunID(part), func(id ci.RunID, r *ci.Run) bool {
		return strings.HasPrefix(string(id), part) && add(r)
	})
	v.t.runs.indexes[runsReversed].ascend(reversed(part), func(s string) bool {
		return len(out) < maxFound && add(v.Run(ci.RunID(reversed(s))))
	})
	return out
}

// Workflow returns a stored workflow, or nil when it is unknown or incomplete.
func (v *View) Workflow(hash string) *ci.Workflow {
	if w, ok := v.t.workflows.get(hash); ok {
		return w.Workflow
	}
	return nil
}

// Agents returns all agents by id.
func (v *View) Agents() []*ci.Agent {
	out := make([]*ci.Agent, 0, v.t.agents.len())
	v.t.agents.scan(func(_ ci.AgentID, a *ci.Agent) bool {
		out = append(out, a)
		return true
	})
	return out
}

// Agent returns an agent, or nil.
func (v *View) Agent(id ci.AgentID) *ci.Agent {
	a, _ := v.t.agents.get(id)
	return a
}

// Load returns what is reserved on an agent.
func (v *View) Load(id ci.AgentID) Load {
	l, _ := v.t.load.get(id)
	return l
}

// AttemptsOf returns the unfinished attempts that are assigned to an agent.
func (v *View) AttemptsOf(id ci.AgentID) []AttemptRef {
	var out []AttemptRef
	v.t.runs.indexes[runsLive].ascend(string(id)+sep, func(s string) bool {
		p := split(s)
		out = append(out, AttemptRef{Run: ci.RunID(p[1]), Step: p[2], Attempt: ci.AttemptID(p[3])})
		return true
	})
	return out
}

// QueuedSteps returns how many steps of a tenant wait: pending, blocked or
// queued.
func (v *View) QueuedSteps(id ci.TenantID) int {
	s, _ := v.t.shares.get(id)
	return s.waiting
}

// Tenant returns a tenant, or nil.
func (v *View) Tenant(id ci.TenantID) *ci.Tenant {
	t, _ := v.t.tenants.get(id)
	return t
}

// Tenants returns all tenants by id.
func (v *View) Tenants() []*ci.Tenant {
	out := make([]*ci.Tenant, 0, v.t.tenants.len())
	v.t.tenants.scan(func(_ ci.TenantID, t *ci.Tenant) bool {
		out = append(out, t)
		return true
	})
	return out
}

// TokenByHash returns the token whose secret has this hex sha256, or nil.
func (v *View) TokenByHash(hash string) *ci.Token {
	var found *ci.Token
	v.t.tokens.indexes[tokensByHash].ascend(hash+sep, func(s string) bool {
		found, _ = v.t.tokens.get(ci.TokenID(split(s)[1]))
		return false
	})
	return found
}

// Tokens returns all tokens by id.
func (v *View) Tokens() []*ci.Token {
	out := make([]*ci.Token, 0, v.t.tokens.len())
	v.t.tokens.scan(func(_ ci.TokenID, t *ci.Token) bool {
		out = append(out, t)
		return true
	})
	return out
}

// Key returns the object that a command with this idempotency key created or changed within the last 24 h of cluster
// time.
func (v *View) Key(tenant ci.TenantID, key string) (object string, ok bool) {
	k, ok := v.t.keys.get(keyID{tenant, key})
	return k.Object, ok
}

// AuditDesc calls fn for each audit entry, newest first, until fn returns false. If before is not zero, it visits
// only older entries.
func (v *View) AuditDesc(before AuditKey, fn func(AuditKey, *ci.AuditEntry) bool) {
	if before == (AuditKey{}) {
		v.t.audit.reverse(fn)
		return
	}
	v.t.audit.descend(before, fn)
}
