package api

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	defaultRuns = 20
	maxRuns     = 500
	// maxRunBytes limits the size of a page: a run may have parameters of hundreds of kilobytes.
	maxRunBytes = 4 << 20
	// idSkew bounds the difference between the time in a run's ID and its creation, which the leader stamps later.
	idSkew = 10 * time.Minute
)

// runQuery selects the runs that a caller requested and may see.
type runQuery struct {
	who              Caller
	tenant           ci.TenantID
	state            ci.RunState
	workflow, branch string
	sha              string
	creators         []string // any of them; an empty name matches all
	repository       string
	workflowKey      string
	before           ci.RunID
	limit            int
	onAgent          func(*ci.Run) bool // nil without that filter
	labels           map[string]string
	since, until     time.Time // zero without that filter
	after            ci.RunID  // no run up to this ID is new enough
}

func (a *API) runQuery(ctx context.Context, req *pb.ListRunsRequest) (*runQuery, error) {
	limit, err := bounded(req.GetLimit(), defaultRuns, maxRuns)
	if err != nil {
		return nil, err
	}
	q := &runQuery{
		who: a.cfg.Caller(ctx), tenant: ci.TenantID(req.GetTenant()), state: ci.RunState(req.GetState()),
		workflow: req.GetWorkflow(), branch: req.GetBranch(), sha: strings.ToLower(req.GetSha()),
		before: ci.RunID(strings.ToLower(req.GetBefore())), limit: limit, creators: []string{req.GetCreatedBy()},
		repository: req.GetRepository(), labels: req.GetLabels(), workflowKey: req.GetWorkflowKey(),
	}
	if req.GetForgeLogins() && req.GetCreatedBy() != "" {
		for _, f := range a.cfg.Store.View().Forges() {
			q.creators = append(q.creators, f.Name+"/"+req.GetCreatedBy())
		}
	}
	if req.GetAgent() != "" {
		q.onAgent = ranOn(a.cfg.Store.View(), req.GetAgent())
	}
	if err := knownState(q.state); err != nil {
		return nil, err
	}
	if q.before != "" && !id.Valid(string(q.before)) {
		return nil, ci.FieldErrorf(ci.Invalid, "before", "before %q is not a full run id", req.GetBefore())
	}
	if err := submit.CheckLabels(q.labels); err != nil {
		return nil, err
	}
	if err := q.setPeriod(req.GetSince(), req.GetUntil(), state.RunIDLead(a.cfg.Store.View())); err != nil {
		return nil, err
	}
	if q.tenant != "" { // report a misspelled tenant instead of an empty list
		if _, err := a.tenant(ctx, req.GetTenant()); err != nil {
			return nil, err
		}
	}
	return q, nil
}

// setPeriod also narrows the range of IDs, so that archived runs of other times are not read.
func (q *runQuery) setPeriod(since, until *timestamppb.Timestamp, idLead time.Duration) error {
	if since != nil {
		if !since.IsValid() {
			return ci.FieldErrorf(ci.Invalid, "since", "since is not a valid time")
		}
		q.since = since.AsTime()
		q.after = firstIDAt(q.since.Add(-idSkew))
	}
	if until == nil {
		return nil
	}
	q.until = until.AsTime()
	if !until.IsValid() || !q.until.After(q.since) {
		return ci.FieldErrorf(ci.Invalid, "until", "until must be a valid time after since")
	}
	end := firstIDAt(q.until.Add(idSkew + idLead))
	q.before = min(cmp.Or(q.before, end), end)
	return nil
}

// firstIDAt returns the lowest ID of a time.
func firstIDAt(t time.Time) ci.RunID {
	const lowest = "00000000000000000000000000"
	moment := id.Moment(t)
	return ci.RunID(moment + lowest[len(moment):])
}

func (q *runQuery) sees(t ci.TenantID) bool {
	return q.who.sees(t) && (q.tenant == "" || q.tenant == t)
}

func (q *runQuery) filter(creator string) state.RunFilter {
	return state.RunFilter{State: q.state, Workflow: q.workflow, Branch: q.branch, SHA: q.sha, CreatedBy: creator, Repo: q.repository}
}

func (q *runQuery) wants(r *ci.Run) bool {
	matches := slices.ContainsFunc(q.creators, func(creator string) bool { return q.filter(creator).Matches(r) })
	return q.sees(r.Tenant) && matches && q.passesUnindexed(r)
}

// newest returns the matching runs of the state. With one more than the limit, there is another page.
func (q *runQuery) newest(v *state.View) (runs []*ci.Run) {
	for _, creator := range q.creators {
		limit := len(runs) + q.limit
		v.MatchingRuns(q.sees, q.filter(creator), q.before, func(r *ci.Run) bool {
			if q.passesUnindexed(r) {
				runs = append(runs, r)
			}
			return len(runs) <= limit && r.ID > q.after
		})
	}
	slices.SortFunc(runs, func(x, y *ci.Run) int { return cmp.Compare(y.ID, x.ID) })
	return runs[:min(len(runs), q.limit+1)]
}

// passesUnindexed applies the filters that have no index.
func (q *runQuery) passesUnindexed(r *ci.Run) bool {
	for key, want := range q.labels {
		value, has := r.Labels[key]
		if !has || value != want {
			return false
		}
	}
	tooNew := !q.until.IsZero() && !r.CreatedAt.Before(q.until)
	if tooNew || r.CreatedAt.Before(q.since) || !inWorkflow(q.workflowKey, r) {
		return false
	}
	return q.onAgent == nil || q.onAgent(r)
}

// ListRuns lists runs, newest first.
func (a *API) ListRuns(ctx context.Context, req *pb.ListRunsRequest) (*pb.ListRunsResponse, error) {
	q, err := a.runQuery(ctx, req)
	if err != nil {
		return nil, err
	}
	if req.GetCommitState() && q.sha == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "commit_state", "commit_state needs a sha")
	}
	v := a.cfg.Store.View()
	runs := q.newest(v)
	res := &pb.ListRunsResponse{}
	if req.GetSkipArchive() {
		old, _ := archiveQuery(v, q, runs)
		res.ArchiveSkipped = len(old.Tenants) > 0
	} else {
		var rest ci.RunID
		if runs, rest, err = a.withArchived(ctx, v, q, runs); err != nil {
			return nil, err
		}
		res.Next = string(rest)
	}
	if len(runs) > q.limit {
		runs = runs[:q.limit]
		res.Next = string(runs[q.limit-1].ID)
	}
	if req.GetCommitState() {
		res.CommitState = commitState(v, q, runs)
	}
	if req.GetBranchStates() {
		res.BranchStates = branchStatesOf(v, runs)
	}
	size := 0
	services := servicesByLink(v)
	for i, r := range runs {
		row := wire.RunRow(r)
		row.Altered = alteredPass(r)
		if r.Trigger != nil && row.GetService() == "" {
			row.Service = services[r.Trigger.Repo]
		}
		if size += proto.Size(row); size > maxRunBytes && i > 0 {
			res.Next = string(runs[i-1].ID)
			break
		}
		res.Runs = append(res.Runs, row)
	}
	a.explainRows(ctx, v, res.GetRuns())
	return res, nil
}

// servicesByLink returns the service of each link. After a link's file has changed the name, that is the newer one.
func servicesByLink(v *state.View) map[ci.RepoID]string {
	services := map[ci.RepoID]string{}
	newest := map[ci.RepoID]ci.RunID{}
	for _, p := range v.Pipelines() {
		if p.Rules != nil && p.Rules.Repo != "" && p.Rules.Run >= newest[p.Rules.Repo] {
			services[p.Rules.Repo] = p.Service
			newest[p.Rules.Repo] = p.Rules.Run
		}
	}
	return services
}

// archiveQuery returns the query for the archived runs that may belong on a page, and
// the newest of them. Its Tenants is empty if there are none.
func archiveQuery(v *state.View, q *runQuery, runs []*ci.Run) (old ArchiveQuery, newest ci.RunID) {
	old = ArchiveQuery{
		Tenants: map[ci.TenantID]state.Span{}, Before: q.before, After: q.after, Limit: q.limit + 1, Labels: q.labels,
		// For an unarchived run, the version in the state takes precedence.
		Want: func(r *ci.Run) bool { return v.Run(r.ID) == nil && q.wants(r) },
	}
	if q.state != "" && !q.state.Terminal() { // only finished runs are archived
		return old, ""
	}
	for _, creator := range q.creators {
		old.Filters = append(old.Filters, q.filter(creator))
	}
	if len(runs) > q.limit {
		old.After = runs[q.limit].ID
	}
	for _, t := range v.Tenants() {
		if span, any := v.Archived(t.ID); any && q.sees(t.ID) && span.Newest > old.After && (q.before == "" || span.Oldest < q.before) {
			old.Tenants[t.ID], newest = span, max(newest, span.Newest)
		}
	}
	return old, newest
}

// withArchived merges archived runs into a page of runs from the state. If rest is set, the page ends there and more
// runs may follow.
func (a *API) withArchived(ctx context.Context, v *state.View, q *runQuery, runs []*ci.Run) (all []*ci.Run, rest ci.RunID, err error) {
	old, newest := archiveQuery(v, q, runs)
	if len(old.Tenants) == 0 {
		return runs, "", nil
	}
	found, rest, err := a.cfg.Archive.Runs(ctx, old)
	if err != nil {
		// Runs newer than every archived one can be listed without the bucket.
		sure := upTo(runs, newest)
		if len(sure) == 0 {
			return nil, "", err
		}
		a.cfg.Log.WarnContext(ctx, "cannot list archived runs", "error", err)
		return sure, sure[len(sure)-1].ID, nil
	}
	all = append(runs, found...)
	slices.SortFunc(all, func(x, y *ci.Run) int { return cmp.Compare(y.ID, x.ID) })
	if rest != "" {
		all = upTo(all, rest)
	}
	return all, rest, nil
}

// upTo returns the runs that are not older than an id.
func upTo(runs []*ci.Run, oldest ci.RunID) []*ci.Run {
	n := slices.IndexFunc(runs, func(r *ci.Run) bool { return r.ID < oldest })
	if n < 0 {
		return runs
	}
	return runs[:n]
}

func knownState(s ci.RunState) error {
	all := []string{
		string(ci.RunQueued), string(ci.RunRunning), string(ci.RunBlocked), string(ci.RunCanceling), string(ci.RunPassed),
		string(ci.RunFailed), string(ci.RunCanceled), string(ci.RunTimedOut), string(ci.RunExpired),
	}
	for _, known := range all {
		if s == "" || string(s) == known {
			return nil
		}
	}
	return ci.FieldErrorf(ci.Invalid, "state", "there is no run state %q; there are %s", s, strings.Join(all, ", "))
}
