package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[AdvanceRepo](3) }

const (
	// MaxHeads is the maximum number of branches, tags and open pull requests of a link.
	MaxHeads = 20_000
	// endedHeadLife is how long a deleted ref or closed pull request is remembered. It
	// exceeds keyLife, so a ref that returns cannot repeat an idempotency key.
	endedHeadLife = 7 * 24 * time.Hour
	// maxHandled is how many executed comments are remembered individually.
	maxHandled = 200
)

var headTable = register(tableSpec[string, *ci.Head]{
	name: "head", field: func(t *tables) **table[string, *ci.Head] { return &t.heads },
	less: cmp.Less[string], key: headKey,
	indexes: indexed(func(h *ci.Head, emit func(string)) {
		if h.Ended != 0 {
			emit(join(sortable(h.Ended), headKey(h)))
		}
	}),
	sweep: func(t *tables, now ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.heads.indexes[0], now, endedHeadLife, limit) {
			t.heads.delete(afterTime(s))
		}
	},
})

func headKey(h *ci.Head) string { return join(string(h.Repo), h.Ref) }

// AdvanceRepo records, all or nothing, what the leader did about an event of a linked
// repository. The runs were created before, under idempotency keys, so a leader that
// takes over in between repeats the event and arrives at the same runs.
type AdvanceRepo struct {
	ID ci.RepoID
	// Heads replace the stored ones. Each has the Version of the row that it replaces,
	// and the op fails with ci.Conflict if that row has changed.
	Heads []ci.Head `json:",omitempty"`
	// Statuses are checks without a run, to report on the commit of Heads[0].
	Statuses []ci.Check `json:",omitempty"`
	// Pushers are the logins that the forge lists as having pushed to the pull request Heads[0].
	Pushers []string `json:",omitempty"`
	// Delivery finishes the pending delivery with its Seq. Without a Seq it is a new record.
	Delivery   *ci.Delivery `json:",omitempty"`
	Automation *Automation  `json:",omitempty"`
	// Fired is a schedule with its new Last.
	Fired *ci.RepoSchedule `json:",omitempty"`
	// Comment is the ID of a comment that was executed.
	Comment       int64     `json:",omitempty"`
	CommentsSince time.Time `json:",omitzero"`
	Ready         bool      `json:",omitempty"`
}

// Automation is what starts a repository's workflows without an event from its forge.
type Automation struct {
	Schedules []ci.RepoSchedule
	Listeners []ci.RepoListener
	Workflows []ci.RepoWorkflow `json:",omitempty"`
}

// Name returns "repo.advance".
func (*AdvanceRepo) Name() string { return "repo.advance" }

func (o *AdvanceRepo) apply(x *tx) error {
	r, err := x.repo(o.ID)
	if err != nil {
		return err
	}
	if len(o.Statuses) > 0 && len(o.Heads) == 0 {
		return ci.Errorf(ci.Invalid, "cannot report statuses of %s without a commit", r)
	}
	for _, h := range o.Heads {
		old, ok := x.t.heads.get(join(string(r.ID), h.Ref))
		if ok && old.Version != h.Version || !ok && h.Version != 0 {
			return ci.Errorf(ci.Conflict, "%s of %s has changed since it was read", h.Ref, r)
		}
	}
	for _, h := range o.Heads {
		x.putHead(r, h)
	}
	if len(o.Pushers) > 0 && len(o.Heads) > 0 {
		x.addContributors(r, o.Heads[0].Ref, nil, o.Pushers...)
	}
	for _, c := range o.Statuses {
		x.putReport(Report{Repo: r.ID, Commit: o.Heads[0].Commit, Check: c})
	}
	if o.Delivery != nil {
		x.finishDelivery(r.ID, *o.Delivery)
	}
	if o.Automation != nil || o.Fired != nil || o.Comment != 0 || !o.CommentsSince.IsZero() || o.Ready {
		x.t.repos.put(r.ID, o.updated(*r))
	}
	return nil
}

func (x *tx) putHead(r *ci.Repo, h ci.Head) {
	h.Repo, h.Version, h.Ended = r.ID, x.index, 0
	if !h.Open() {
		h.Ended = max(x.stamp.Cluster, 1)
	}
	old, _ := x.t.heads.get(headKey(&h))
	x.t.heads.put(headKey(&h), &h)
	if h.Pull == nil {
		return
	}
	x.notePull(r, old, &h)
	x.reportMerge(r, old, &h)
	if h.Pull.ApprovedBy != "" && (old == nil || old.Commit != h.Commit || old.Pull.ApprovedBy == "") {
		x.record(ci.AuditEntry{Action: "pull_request.approve", Tenant: r.Tenant, SHA: h.Commit, After: r.String() + " " + h.Ref}, true)
	}
	if !h.Open() {
		x.removeSandbox(x.view().Sandbox(r.ID, h.Pull.Number), "the pull request was closed")
	}
	x.removeOutdatedSandbox(&h)
	if old.Open() != h.Open() {
		x.refreshChanges(PullOf(r, h.Pull.Number))
	}
	if h.Pull.Commented && h.Open() {
		x.putReport(Report{Repo: r.ID, PullRequest: h.Pull.Number})
	}
}

func (o *AdvanceRepo) updated(r ci.Repo) *ci.Repo {
	r.Ready = r.Ready || o.Ready
	if a := o.Automation; a != nil {
		r.Schedules, r.Listeners, r.Workflows = a.Schedules, a.Listeners, a.Workflows
	}
	if f := o.Fired; f != nil {
		r.Schedules = slices.Clone(r.Schedules)
		for i, s := range r.Schedules {
			if s.File == f.File && s.Name == f.Name && f.Last.After(s.Last) {
				r.Schedules[i].Last = f.Last
			}
		}
	}
	c := &r.Comments
	if o.CommentsSince.After(c.Since) {
		c.Since = o.CommentsSince
	}
	if i, found := slices.BinarySearch(c.Handled, o.Comment); !found && o.Comment > c.Floor {
		c.Handled = slices.Insert(slices.Clone(c.Handled), i, o.Comment)
		if len(c.Handled) > maxHandled {
			c.Floor, c.Handled = c.Handled[0], c.Handled[1:]
		}
	}
	return &r
}

// Head returns what was last processed of a ref, or nil.
func (v *View) Head(id ci.RepoID, ref string) *ci.Head {
	h, _ := v.t.heads.get(join(string(id), ref))
	return h
}

// Heads returns the heads of a link by ref, those that have ended included.
func (v *View) Heads(id ci.RepoID) []*ci.Head {
	_, heads := repoRows(v.t.heads, id)
	return heads
}
