package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func init() {
	addOp[PutPull](3)
	addOp[RequestMerge](3)
}

// PullsTable names the merge state of pull requests in Changes.Tables.
const PullsTable = "pull"

// endedPullLife is how long a merged or closed pull request is shown.
const endedPullLife = 7 * 24 * time.Hour

var pullTable = register(tableSpec[string, *policy.Pull]{
	name: PullsTable, field: func(t *tables) **table[string, *policy.Pull] { return &t.pulls },
	less: cmp.Less[string], key: func(p *policy.Pull) string { return pullKey(p.Repo, p.Number) }, watched: true,
	indexes: indexed(func(p *policy.Pull, emit func(string)) {
		if p.Ended != 0 {
			emit(join(sortable(p.Ended), pullKey(p.Repo, p.Number)))
		}
	}),
	sweep: func(t *tables, now ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.pulls.indexes[0], now, endedPullLife, limit) {
			t.pulls.delete(afterTime(s))
		}
	},
})

func pullKey(repo string, number int) string { return join(repo, fmt.Sprintf("%010d", number)) }

// PutPull stores the leader's decision about a pull request. Pull has the Version of the
// row that it replaces; the op fails with ci.Conflict if that row has changed.
type PutPull struct {
	Link ci.RepoID
	Pull policy.Pull
	// PassesPause lets an urgent pull request merge while its queue is paused.
	PassesPause bool `json:",omitempty"`
}

// Name returns "merge.update".
func (*PutPull) Name() string { return "merge.update" }

func (o *PutPull) apply(x *tx) error {
	r, err := x.repo(o.Link)
	if err != nil {
		return err
	}
	p := o.Pull
	p.Repo = policy.RepoKey(r)
	old, ok := x.t.pulls.get(pullKey(p.Repo, p.Number))
	if !ok {
		old = &policy.Pull{}
	}
	if old.Version != p.Version {
		return ci.Errorf(ci.Conflict, "pull request %d of %s has changed since it was read", p.Number, r.Name)
	}
	if p.State.Active() && slices.ContainsFunc(x.view().Pulls(r), func(o *policy.Pull) bool { return excludes(o, &p) }) {
		return ci.Errorf(ci.Conflict, "another pull request holds the merge queue of %s in %s", p.Base, r.Name)
	}
	// A later Unsettled announces a merge request, which the leader may have decided on before the pause.
	passes := o.PassesPause && old.Priority == policy.PriorityUrgent
	if p.Unsettled.After(old.Unsettled) && !passes && MergePause(x.view(), r, p.Base) != nil {
		return ci.Errorf(ci.Conflict, "the merge queue of %s in %s is paused", p.Base, r.Name)
	}
	if !old.State.InQueue() {
		x.overtake(r, &p)
	}
	x.putPull(&p)
	x.notifyPull(r, old, &p)
	for _, e := range pullAudit(r, old, &p) {
		x.recordPull(r, e)
	}
	return nil
}

// excludes reports whether o keeps p from being tested or merged.
func excludes(o, p *policy.Pull) bool {
	serial := !o.Test.Parallel && !p.Test.Parallel
	return o.Number != p.Number && o.Base == p.Base && o.State.Active() && (serial || o.State == policy.PullMerging && p.State == policy.PullMerging)
}

func (x *tx) putPull(p *policy.Pull) {
	p.Version, p.UpdatedAt, p.Ended = x.index, x.stamp.Wall, 0
	if p.State.Ended() {
		p.Ended = max(x.stamp.Cluster, 1)
	}
	x.t.pulls.put(pullKey(p.Repo, p.Number), p)
}

// recordPull writes an audit entry for each tenant that has linked the repository.
func (x *tx) recordPull(r *ci.Repo, e ci.AuditEntry) {
	var done []ci.TenantID
	for _, link := range (&View{t: *x.t}).Links(r) {
		if e.Tenant = link.Tenant; !slices.Contains(done, e.Tenant) {
			done = append(done, e.Tenant)
			x.record(e, true)
		}
	}
}

// pullAudit returns the audit entries for a change of a pull request.
func pullAudit(r *ci.Repo, old, p *policy.Pull) (entries []ci.AuditEntry) {
	add := func(action, what, reason string) *ci.AuditEntry {
		entries = append(entries, ci.AuditEntry{Action: action, SHA: p.Head, After: fmt.Sprintf("%s#%d %s", r.Name, p.Number, what), Reason: reason})
		return &entries[len(entries)-1]
	}
	policies := strings.Join(p.Verdict.Policies, ", ")
	decided := old.Head != p.Head || old.Base != p.Base || old.Verdict.Open() != p.Verdict.Open() || !slices.Equal(old.Verdict.Policies, p.Verdict.Policies)
	switch {
	case !decided || policies == "" || p.State.Ended():
	case p.Verdict.Open():
		var reasons []string
		for _, c := range p.Verdict.Conditions {
			reasons = append(reasons, c.Why)
		}
		add("policy.allow", "may merge into "+p.Base, policies+": "+strings.Join(reasons, "; "))
	default:
		add("policy.deny", "may not merge into "+p.Base, policies+": "+p.Verdict.Summary())
	}
	if p.Test.Started && (!old.Test.Started || old.Test.Commit != p.Test.Commit) {
		var runs []string
		for _, run := range p.Test.Runs {
			runs = append(runs, fmt.Sprintf("%s (run %s)", run.Workflow, run.Run))
		}
		what := fmt.Sprintf("is tested against %s at %.12s as %s", p.Base, p.Test.BaseCommit, p.Test.Commit)
		if len(p.Test.Ahead) > 0 {
			what += ", behind " + p.Test.AheadText()
		}
		add("merge.test", what, strings.Join(runs, ", "))
	}
	if p.Mismatch && !old.Mismatch {
		add("merge.mismatch", "merged into "+p.Base, p.Message).SHA = cmp.Or(p.MergeCommit, p.Head)
	}
	switch {
	case old.State == p.State:
	case p.State == policy.PullMerged:
		reason := p.Message
		if reason == "" {
			reason = fmt.Sprintf("requested by %s; %s", p.RequestedBy, policies)
		}
		e := add("pull_request.merge", "merged into "+p.Base, reason)
		e.SHA, e.Before = cmp.Or(p.MergeCommit, p.Head), p.Head
	case p.State == policy.PullRemoved, old.State.Active() && !p.State.Active() && p.State != policy.PullQueued,
		old.State == policy.PullQueued && !p.State.Active():
		add("merge.remove", "left the merge queue of "+old.Base, cmp.Or(p.Message, p.Verdict.Summary())).SHA = cmp.Or(old.Head, p.Head)
	case p.State == policy.PullQueued && !old.State.Active():
		add("merge.queue", "entered the merge queue of "+p.Base, "requested by "+p.RequestedBy.String())
	}
	return entries
}

// RequestMerge asks to merge a pull request once its conditions are met, or withdraws that request.
type RequestMerge struct {
	Link   ci.RepoID
	Number int
	// Head and Base are what the user saw. The op fails with ci.Conflict if the row has others.
	Head, Base string
	Withdraw   bool
	// Comment is the ID of the comment with the command, or 0. A comment takes effect once.
	Comment int64
	// Priority, if set, also does what PrioritizeMerge does.
	Priority policy.Priority `json:",omitempty"`
}

// Name returns "merge.request".
func (*RequestMerge) Name() string { return "merge.request" }

func (o *RequestMerge) apply(x *tx) error {
	r, err := x.repo(o.Link)
	if err != nil {
		return err
	}
	old, ok := x.t.pulls.get(pullKey(policy.RepoKey(r), o.Number))
	switch {
	case ok && o.Comment != 0 && o.Comment <= old.Comment:
		return nil
	case !ok || old.State.Ended():
		return ci.Errorf(ci.NotFound, "%s has no open pull request %d under a review policy", r.Name, o.Number)
	case old.Head != o.Head || old.Base != o.Base:
		return ci.Errorf(ci.Conflict, "pull request %d of %s has changed; try again", o.Number, r.Name)
	case o.Priority != "" && !o.Priority.Valid():
		return errPriority(o.Priority)
	}
	p := *old
	if o.Priority != "" {
		x.prioritize(r, &p, o.Priority)
	}
	p.Comment, p.Commented = max(p.Comment, o.Comment), true
	entry := ci.AuditEntry{SHA: p.Head, After: fmt.Sprintf("%s#%d into %s", r.Name, p.Number, p.Base)}
	if o.Withdraw {
		p.Withdrawn, entry.Action = x.actor, "merge.cancel"
	} else {
		p.RequestedBy, p.Withdrawn = x.actor, ci.Actor{}
		if p.State == policy.PullRemoved {
			p.State, p.Message, p.Test = policy.PullWaiting, "", policy.Test{}
		}
	}
	x.putPull(&p)
	x.recordPull(r, entry)
	return nil
}

// dropPulls deletes the pull requests of a repository after its last link is gone.
func (x *tx) dropPulls(r *ci.Repo) {
	if len((&View{t: *x.t}).Links(r)) == 0 {
		deleteOf(x.t.pulls, ci.RepoID(policy.RepoKey(r)))
		deleteOf(x.t.mergePauses, ci.RepoID(policy.RepoKey(r)))
	}
}

// Links returns all links to the repository of a link, oldest first. Plain git has none.
func (v *View) Links(r *ci.Repo) (links []*ci.Repo) {
	if r.Forge == "" {
		return nil
	}
	// Names differ between links for a moment after a rename, so the index by name does not do.
	v.t.repos.scan(func(_ ci.RepoID, other *ci.Repo) bool {
		if other.Forge == r.Forge && other.ForgeID == r.ForgeID {
			links = append(links, other)
		}
		return true
	})
	slices.SortStableFunc(links, func(a, b *ci.Repo) int { return a.CreatedAt.Compare(b.CreatedAt) })
	return links
}

// Pull returns the merge state of a pull request, or nil.
func (v *View) Pull(r *ci.Repo, number int) *policy.Pull {
	p, _ := v.t.pulls.get(pullKey(policy.RepoKey(r), number))
	return p
}

// Pulls returns the merge state of a repository's pull requests, by number.
func (v *View) Pulls(r *ci.Repo) []*policy.Pull {
	_, rows := repoRows(v.t.pulls, ci.RepoID(policy.RepoKey(r)))
	return rows
}
