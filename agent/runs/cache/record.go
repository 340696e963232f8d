package cache

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/transfer"
	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// record is a volume's record.json. Its field names, and those of its parts, are a stored format.
// Its methods have no side effects.
type record struct {
	Tenant ci.TenantID
	Scope  string
	Key    string
	// Generation is that of the key when the volume was created; see package caches.
	Generation int64 `json:",omitempty"`
	Created    time.Time
	Used       time.Time
	Passed     bool   // a step that used it has passed
	BootID     string `json:",omitempty"`

	Versions map[string]version // nil in a record from before 0.7.0
	Newest   string             `json:",omitempty"`
	// ETag identifies the archive that this host has last uploaded or downloaded. Any other is newer.
	ETag string `json:",omitempty"`
	// Archived is the version in that archive. Unsaved means that Newest should replace it.
	Archived string `json:",omitempty"`
	Unsaved  bool   `json:",omitempty"`
	// Unrestored means that Newest began without the archive, because the bucket was unavailable.
	Unrestored bool `json:",omitempty"`

	Shared sharedCopy `json:",omitzero"`
	Uses   []started  `json:",omitempty"`
	Holds  []hold     `json:",omitempty"` // oldest first
}

// version is a stored version.
type version struct {
	versionstore.Version
	Origin string // the step, run and host that committed it
}

// sharedCopy is the working copy that the next step with mode: shared joins.
type sharedCopy struct {
	Name    string
	Version string   // the latest that was committed from it; empty for a directory from before 0.7.0
	Has     []string `json:",omitempty"` // the latest versions whose files it has received
	// Writer is the last run that passed with the copy, if that run changed it.
	Writer ci.RunID `json:",omitempty"`
}

// maxHas bounds sharedCopy.Has. Forgetting a version costs a merge.
const maxHas = 100

// started is a use of a working copy that has not been committed.
type started struct {
	Attempt ci.AttemptID
	Copy    string
	Base    string // the version that the copy had
	Since   int64  // versionstore.Now when the step got the copy
	// Inherited has the ancestors' versions that Base includes, and Lacks is set if there are others.
	Inherited []string `json:",omitempty"`
	Lacks     bool     `json:",omitempty"`
	Result    ci.CacheResult
	// Workspaces has the path of the workspace, and its aliases. It is empty for a shared copy.
	Workspaces []string `json:",omitempty"`
}

// hold keeps a version for the steps that follow its producer.
type hold struct {
	caches.Producer
	Attempt  ci.AttemptID `json:",omitempty"` // empty for a version that another host has left
	Result   ci.CacheResult
	At       time.Time
	Need     caches.Need `json:",omitempty"`
	Shared   bool        `json:",omitempty"`
	Remote   bool        `json:",omitempty"`
	Uploaded bool        `json:",omitempty"`
	// Start means that the producer has proposed the version as its run's start. The hold has no Attempt.
	Start bool `json:",omitempty"`
}

func (r *record) has(id string) bool {
	_, stored := r.Versions[id]
	return stored || id == versionstore.Empty
}

// maxBases limits the versions that a host offers as bases of a delta.
const maxBases = 32

// bases returns stored versions, those most like the other versions of a run first.
func (r *record) bases(run ci.RunID) []string {
	var own, others []string
	for _, h := range slices.Backward(r.Holds) {
		if h.Run == run {
			own = append(own, h.Result.Version)
		} else {
			others = append(others, h.Result.Version)
		}
	}
	var ids []string
	for _, id := range slices.Concat(own, []string{r.Newest}, others) {
		if len(ids) < maxBases && id != versionstore.Empty && r.has(id) && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// firstOf returns the first of the versions that is stored, or "".
func (r *record) firstOf(ids []string) string {
	i := slices.IndexFunc(ids, r.has)
	if i < 0 {
		return ""
	}
	return ids[i]
}

// needs reports whether a version may still be started from or compared with.
func (r *record) needs(id string) bool {
	return id == r.Newest || id == r.Shared.Version ||
		slices.ContainsFunc(r.Uses, func(u started) bool { return u.Base == id }) ||
		slices.ContainsFunc(r.Holds, func(h hold) bool { return h.Result.Version == id })
}

// worthless reports whether no step could get any files from the volume.
func (r *record) worthless() bool {
	hasCopy := r.Passed && r.Shared.Name != "" && r.Shared.Version != versionstore.Empty
	return r.Newest == "" && len(r.Holds) == 0 && !hasCopy
}

// reset makes the next step without ancestors start as on a new host.
func (r *record) reset() {
	r.Newest = ""
	r.ETag = ""
	r.Archived = ""
	r.Unsaved = false
	r.Passed = false
	r.Shared = sharedCopy{}
}

// retire keeps further steps from joining a copy.
func (r *record) retire(name string) {
	if r.Shared.Name == name {
		r.Shared = sharedCopy{}
	}
}

// othersSince returns when the oldest other use of a copy began.
func (r *record) othersSince(own *started) int64 {
	var since int64 = versionstore.Never
	for _, u := range r.Uses {
		if u.Copy == own.Copy && u.Attempt != own.Attempt {
			since = min(since, u.Since)
		}
	}
	return since
}

func (r *record) dropUse(attempt ci.AttemptID) {
	r.Uses = slices.DeleteFunc(r.Uses, func(u started) bool { return u.Attempt == attempt })
}

func (c *sharedCopy) receive(ids ...string) {
	c.Has = slices.DeleteFunc(c.Has, func(id string) bool { return slices.Contains(ids, id) })
	c.Has = append(c.Has, ids...)
	c.Has = c.Has[max(0, len(c.Has)-maxHas):]
}

// commit describes the end of a use whose files have been stored.
type commit struct {
	started
	stored versionstore.Committed
	origin string
	run    ci.RunID
	spec   ci.CacheSpec
	passed bool
}

func (c *commit) oversized() bool { return c.spec.MaxSize > 0 && c.stored.Bytes > c.spec.MaxSize }

// apply records a commit, and returns what the attempt has left.
func (r *record) apply(c *commit) ci.CacheResult {
	id := c.stored.ID
	changed := id != c.Base
	inherited := slices.Contains(c.Inherited, id)
	shared := r.Shared.Name == c.Copy
	retired := !c.spec.OwnCopy() && !shared
	suspect := c.stored.Unsettled || !c.passed || retired

	left := c.Result
	left.Version = id
	left.Changed = left.Changed || changed
	left.Restored = left.Restored && !changed
	left.Replaces = !c.Lacks && !inherited
	left.Provisional = left.Provisional || (suspect && id != r.Newest && !inherited)
	left.Immovable = c.stored.CheckSize(maxRemote) != nil && (c.spec.OwnCopy() || c.spec.Remote)

	if !r.has(id) {
		r.Versions[id] = version{Version: c.stored.Version, Origin: c.origin}
	}
	if shared {
		r.Shared.noteCommit(id, c.run, changed)
	}
	r.Passed = r.Passed || c.passed
	merged := len(c.Inherited) > 0 && !inherited
	switch {
	case shared && c.oversized():
		r.reset()
	case suspect || left.Provisional || id == r.Newest || id == versionstore.Empty:
	case c.oversized():
		r.reset()
	case shared:
		r.Unsaved = r.Unsaved || id != cmp.Or(r.Newest, c.Base)
		r.Newest = id
	case changed || merged:
		r.Unsaved = true
		r.Newest = id
		r.Shared = sharedCopy{}
	case r.Newest == "" && !inherited:
		r.Newest = id
	}
	return left
}

func (c *sharedCopy) noteCommit(id string, run ci.RunID, changed bool) {
	c.Version = id
	c.receive(id)
	if changed {
		c.Writer = run
	} else if run != c.Writer {
		c.Writer = ""
	}
}

// The number of finished runs for which a volume holds versions.
const (
	maxForRetry = 10
	maxForRerun = 3
	maxForLater = 20
)

// expireHolds drops the holds that no step is likely to need.
func (r *record) expireHolds(now time.Time) {
	var reasons []transfer.Hold
	for _, h := range r.Holds {
		reasons = append(reasons, h.reason())
	}
	expired := transfer.Limits{caches.ForRetry: maxForRetry, caches.ForRerun: maxForRerun, caches.ForLaterRuns: maxForLater}.Expired(reasons, now)
	r.Holds = slices.DeleteFunc(r.Holds, func(h hold) bool { return expired(h.reason()) })
}

func originOf(step string, run ci.RunID, host string) string {
	return fmt.Sprintf("step %s of run %s on %s", step, run, host)
}
