package state

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/stepstatus"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[ReportSent](3) }

// reportLife is how long the leader keeps trying to send a report, in cluster time.
const reportLife = 72 * time.Hour

// ReportsTable names the unsent reports in Changes.Tables.
const ReportsTable = "report"

// Report marks a commit status or a pull request comment as out of date. The row is
// written in the same log entry as the change that it reports, and deleted once the
// forge has the current content.
type Report struct {
	Repo ci.RepoID
	// PullRequest is set for the comment, Commit and Check for a status.
	PullRequest int      `json:",omitempty"`
	Commit      string   `json:",omitempty"`
	Check       ci.Check `json:",omitzero"`
	// Sandbox, with Commit and the name in Check, is the pull request whose sandbox the status shows.
	Sandbox int    `json:",omitempty"`
	Version uint64 // index of the log entry of the latest change
	Changed ci.ClusterTime
	// Placement, with Commit and the name in Check, is the service and environment that the status shows.
	Placement service.Key `json:",omitzero"`
	// Step, with Commit and Check, is the step of the check's run that the status shows.
	Step string `json:",omitempty"`
}

// Key identifies the status or comment among all reports.
func (r *Report) Key() string {
	name := r.Check.Name
	if r.Step != "" {
		name = stepstatus.Name(name, r.Step)
	}
	return join(string(r.Repo), strconv.Itoa(r.PullRequest), r.Commit, name)
}

var reportTable = register(tableSpec[string, *Report]{
	name: ReportsTable, field: func(t *tables) **table[string, *Report] { return &t.reports },
	less: cmp.Less[string], key: (*Report).Key, watched: true,
	indexes: indexed(func(r *Report, emit func(string)) { emit(join(sortable(r.Changed), r.Key())) }),
	sweep: func(t *tables, now ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.reports.indexes[0], now, reportLife, limit) {
			t.reports.delete(afterTime(s))
		}
	},
})

func (x *tx) putReport(r Report) {
	r.Version, r.Changed = x.index, x.stamp.Cluster
	x.t.reports.put(r.Key(), &r)
}

// ReportSent deletes a report, unless it has changed since the given version.
type ReportSent struct {
	Key     string
	Version uint64
}

// Name returns "repo.reported".
func (*ReportSent) Name() string { return "repo.reported" }

func (o *ReportSent) apply(x *tx) error {
	if r, ok := x.t.reports.get(o.Key); ok && r.Version == o.Version {
		x.t.reports.delete(o.Key)
	}
	return nil
}

// triggeredRunChanged queues the external effects of a change to a run of a linked
// repository. old is nil for a run that is new or returns from the archive.
func (x *tx) triggeredRunChanged(old, r *ci.Run) {
	t := r.Trigger
	if t == nil || old == nil && r.State.Terminal() {
		return
	}
	if r.State.Terminal() && !old.State.Terminal() {
		x.notifyListeners(r)
		x.queueSandboxBuild(r)
		x.recordPass(r)
	}
	if _, linked := x.t.repos.get(t.Repo); !linked || t.Check == "" {
		return
	}
	x.reportSteps(old, r)
	moved := old == nil || old.State != r.State || old.Held != r.Held
	if moved {
		x.putReport(Report{Repo: t.Repo, Commit: r.Source.SHA, Check: ci.Check{Name: t.Check, File: t.File, State: ci.CheckRun, Run: r.ID}})
	}
	if t.PullRequest == 0 || !moved && slices.EqualFunc(old.Steps, r.Steps, sameResult) {
		return
	}
	if h, ok := x.t.heads.get(join(string(t.Repo), ci.PullRef(t.PullRequest))); ok && h.Commit == r.Source.SHA {
		x.putReport(Report{Repo: t.Repo, PullRequest: t.PullRequest})
	}
}

// reportSteps queues the statuses of the steps that are new, have started or have another result.
func (x *tx) reportSteps(old, r *ci.Run) {
	for i, s := range r.Steps {
		if !r.Workflow.Steps[i].Status {
			continue
		}
		known := old != nil && i < len(old.Steps)
		if known && sameStatus(old.Steps[i], s) {
			continue
		}
		check := ci.Check{Name: r.Trigger.Check, File: r.Trigger.File, State: ci.CheckRun, Run: r.ID}
		x.putReport(Report{Repo: r.Trigger.Repo, Commit: r.Source.SHA, Check: check, Step: s.ID})
	}
}

func sameStatus(old, s *ci.StepRun) bool {
	if s.State == ci.StepRunning || s.State == ci.StepBlocked {
		return old.State == s.State
	}
	return sameResult(old, s)
}

// sameResult ignores the states that a step passes on its way to a result.
func sameResult(a, b *ci.StepRun) bool {
	return a.State == b.State || !a.State.Terminal() && !b.State.Terminal()
}

// Report returns the unsent report with a key, or nil.
func (v *View) Report(key string) *Report {
	r, _ := v.t.reports.get(key)
	return r
}

// Reports returns the unsent reports of a link, oldest change first.
func (v *View) Reports(id ci.RepoID) []*Report {
	_, rows := repoRows(v.t.reports, id)
	slices.SortStableFunc(rows, func(a, b *Report) int { return cmp.Compare(a.Version, b.Version) })
	return rows
}

// HasReport reports whether Reports would return any.
func (v *View) HasReport(id ci.RepoID) (found bool) {
	prefix := string(id) + sep
	v.t.reports.ascend(prefix, func(k string, _ *Report) bool { found = strings.HasPrefix(k, prefix); return false })
	return found
}

// CheckRun returns the newest run in the state that reports to a status of a commit, or nil.
func (v *View) CheckRun(id ci.RepoID, commit, check string) *ci.Run {
	runs := v.CommitRuns(id, commit)
	for _, r := range slices.Backward(runs) {
		if r.Trigger.Check == check {
			return r
		}
	}
	return nil
}

// CommitRuns returns the runs in the state that report on a commit, oldest first.
func (v *View) CommitRuns(id ci.RepoID, commit string) (runs []*ci.Run) {
	for _, s := range keysUnder(v.t.runs.indexes[runsByCommit], join(string(id), commit)+sep) {
		runs = append(runs, v.Run(ci.RunID(split(s)[2])))
	}
	return runs
}

func commitKeys(r *ci.Run, emit func(string)) {
	if t := r.Trigger; t != nil && t.Check != "" {
		emit(join(string(t.Repo), r.Source.SHA, string(r.ID)))
	}
}
