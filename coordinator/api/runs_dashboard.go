package api

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/delivery/contributors"
	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/runs/branchstate"
	"github.com/slipway-ci/slipway/coordinator/runs/usage"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/median"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/paging"
	"github.com/slipway-ci/slipway/shared/wire"
	"github.com/slipway-ci/slipway/shared/workflow/expr"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	homeRuns = 20 // in each list of GetHome

	defaultStatsDays = 14
	maxStatsDays     = 90
	maxSuggestions   = 100

	defaultQueued = 100
	maxQueued     = 1000
	maxWaitHours  = 24
)

// dashboardService serves DashboardService.
type dashboardService struct{ a *API }

// GetHome returns the caller's runs, broken default branches and pending approvals.
func (s dashboardService) GetHome(ctx context.Context, req *pb.GetHomeRequest) (*pb.GetHomeResponse, error) {
	v, who := s.a.cfg.Store.View(), s.a.cfg.Caller(ctx)
	var user *ci.User // nil for an API token
	if who.Access != nil && who.Access.Session != nil {
		user = v.User(who.Access.User)
	}
	res := &pb.GetHomeResponse{Mine: ownRuns(v, who, user)}
	s.a.explainRows(ctx, v, res.GetMine())
	v.ActiveRuns(func(r *ci.Run) bool {
		if who.sees(r.Tenant) && who.roleIn(r.Tenant).Covers(ci.RoleMember) && awaitsApproval(v, r, who, user) {
			res.Blocked = append(res.Blocked, summaryRow(r))
		}
		return len(res.GetBlocked()) < homeRuns
	})
	workflows := visibleWorkflows(v, who)
	for _, w := range workflows {
		if w.state.Failures > 0 {
			res.Broken = append(res.Broken, brokenBranch(w.state))
		}
	}
	slices.SortFunc(res.GetBroken(), func(a, b *pb.BrokenBranch) int { return cmp.Compare(b.GetRun().GetId(), a.GetRun().GetId()) })
	res.Broken = res.GetBroken()[:min(len(res.GetBroken()), homeRuns)]
	if req.GetWorkflows() {
		s.addWorkflows(ctx, v, workflows, res)
	}
	return res, nil
}

// ownRuns returns the caller's latest runs, including those that a push from a linked
// forge account started. Those name their creator FORGE/LOGIN.
func ownRuns(v *state.View, who Caller, user *ci.User) (rows []*pb.Run) {
	creators := []string{who.Actor.Name}
	if user != nil {
		for _, f := range v.Forges() {
			for _, account := range user.Accounts {
				if strings.EqualFold(strings.TrimRight(account.URL, "/"), strings.TrimRight(f.URL, "/")) {
					creators = append(creators, f.Name+"/"+account.Login)
				}
			}
		}
	}
	for _, name := range creators {
		limit := len(rows) + homeRuns
		v.MatchingRuns(who.sees, state.RunFilter{CreatedBy: name}, "", func(r *ci.Run) bool {
			rows = append(rows, summaryRow(r))
			return len(rows) < limit
		})
	}
	slices.SortFunc(rows, func(a, b *pb.Run) int { return cmp.Compare(b.GetId(), a.GetId()) })
	return rows[:min(len(rows), homeRuns)]
}

// awaitsApproval reports whether a run has a block step that the caller may still approve.
func awaitsApproval(v *state.View, r *ci.Run, who Caller, user *ci.User) bool {
	for i, step := range r.Steps {
		block := r.Workflow.Steps[i].Block
		if step.State == ci.StepBlocked && block != nil && block.Allow.Check(r, user, time.Now()) == nil &&
			!slices.ContainsFunc(step.Approvals, func(a ci.Approval) bool { return a.By == who.Actor }) &&
			(block.Allow == nil || !block.Allow.NotAuthor ||
				!slices.Contains(contributors.Of(v, contributors.OfRun(v, r).Without(step.ID)).Users, user.Name)) {
			return true
		}
	}
	return false
}

// summaryRow is a run without its steps and its parameters, which may be large.
func summaryRow(r *ci.Run) *pb.Run {
	row := wire.RunRow(r)
	row.Params = nil
	return row
}

func onlyTenant(id ci.TenantID) func(ci.TenantID) bool {
	return func(t ci.TenantID) bool { return t == id }
}

// GetRunStats returns pass rates and durations by day.
func (s dashboardService) GetRunStats(ctx context.Context, req *pb.GetRunStatsRequest) (*pb.GetRunStatsResponse, error) {
	const day = 24 * time.Hour
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	n, offset := int(cmp.Or(req.GetDays(), defaultStatsDays)), time.Duration(req.GetUtcOffsetMinutes())*time.Minute
	if n < 1 || n > maxStatsDays {
		return nil, ci.FieldErrorf(ci.Invalid, "days", "days is %d; it must be between 1 and %d", n, maxStatsDays)
	}
	if offset.Abs() >= day {
		return nil, ci.FieldErrorf(ci.Invalid, "utc_offset_minutes", "the UTC offset of %d minutes is a day or more", req.GetUtcOffsetMinutes())
	}
	if req.GetDetails() && req.GetWorkflow() == "" && req.GetWorkflowKey() == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "details", "details needs a workflow")
	}
	start := time.Now().Add(offset).Truncate(day).Add(-offset - time.Duration(n-1)*day)
	filter := state.RunFilter{Workflow: req.GetWorkflow(), Branch: req.GetBranch()}
	res, days, total := &pb.GetRunStatsResponse{}, make([]runTally, n), runTally{}
	v := s.a.cfg.Store.View()
	details := newWorkflowDetails(v)
	v.MatchingRuns(onlyTenant(tenant.ID), state.RunFilter{}, "", func(r *ci.Run) bool {
		if r.CreatedAt.Before(start) {
			return false
		}
		res.Workflows, res.Branches = suggest(res.GetWorkflows(), r.Workflow.Name), suggest(res.GetBranches(), r.Source.Branch)
		onBranch := !req.GetDetails() || req.GetBranch() == "" || builtBranch(r) != ""
		if filter.Matches(r) && onBranch && r.Debug == nil && inRepository(req, r) {
			days[min(int(r.CreatedAt.Sub(start)/day), n-1)].add(r) // the leader's clock may be ahead
			total.add(r)
			if req.GetDetails() {
				details.add(r)
			}
		}
		return true
	})
	res.Total = total.stats(start)
	for i := range days {
		res.Days = append(res.Days, days[i].stats(start.Add(time.Duration(i)*day)))
	}
	if req.GetDetails() {
		res.Details = details.render()
		s.a.explainRows(ctx, v, res.GetDetails().GetRuns())
	}
	return res, nil
}

// inRepository applies the filters for which an empty value differs from none.
func inRepository(req *pb.GetRunStatsRequest, r *ci.Run) bool {
	if req.Directory != nil && req.GetDirectory() != r.Directory() {
		return false
	}
	if req.Repository != nil && req.GetRepository() != ci.RepoName(r.Source, r.Change) {
		return false
	}
	return inWorkflow(req.GetWorkflowKey(), r)
}

// inWorkflow applies the filter workflow_key.
func inWorkflow(key string, r *ci.Run) bool {
	return key == "" || ci.WorkflowKey(key).Includes(r.WorkflowKey())
}

func suggest(names []string, name string) []string {
	if name == "" || len(names) == maxSuggestions || slices.Contains(names, name) {
		return names
	}
	return append(names, name)
}

type runTally struct {
	passed, failed, other int32
	seconds               []float64
}

func (t *runTally) add(r *ci.Run) {
	switch {
	case r.State == ci.RunPassed:
		t.passed++
	case branchstate.IsFailure(r.State):
		t.failed++
	default:
		t.other++
		return
	}
	if !r.StartedAt.IsZero() {
		t.seconds = append(t.seconds, runSeconds(r))
	}
}

// runSeconds returns the duration of a finished run.
func runSeconds(r *ci.Run) float64 {
	duration, _ := r.Duration()
	return duration.Seconds()
}

func (t *runTally) stats(start time.Time) *pb.RunStats {
	s := &pb.RunStats{Start: timestamppb.New(start), Passed: t.passed, Failed: t.failed, Other: t.other}
	s.MedianSeconds, s.P95Seconds = percentiles(t.seconds)
	return s
}

// percentiles returns the median and the 95th percentile, or zeros without a value. It sorts its argument.
func percentiles(seconds []float64) (p50, p95 float64) {
	if len(seconds) == 0 {
		return 0, 0
	}
	slices.Sort(seconds)
	return median.Of(seconds), seconds[int(math.Ceil(0.95*float64(len(seconds))))-1]
}

// ListQueue lists queued steps. The leader answers it, since only its scheduler has the reasons.
func (s dashboardService) ListQueue(ctx context.Context, req *pb.ListQueueRequest) (*pb.ListQueueResponse, error) {
	limit, err := bounded(req.GetLimit(), defaultQueued, maxQueued)
	if err != nil {
		return nil, err
	}
	visible := s.a.cfg.Caller(ctx).sees
	if req.GetTenant() != "" {
		tenant, err := s.a.tenant(ctx, req.GetTenant())
		if err != nil {
			return nil, err
		}
		visible = onlyTenant(tenant.ID)
	}
	res, why := &pb.ListQueueResponse{Reasons: map[string]int32{}}, s.a.waitReasons(ctx)
	v := s.a.cfg.Store.View()
	res.Waits, err = queueWaits(v, visible, req.GetWaitHours())
	if err != nil {
		return nil, err
	}
	v.ActiveRuns(func(r *ci.Run) bool {
		if !visible(r.Tenant) {
			return true
		}
		for _, step := range r.Steps {
			if step.State != ci.StepQueued || step.Last() == nil {
				continue
			}
			reason := s.a.wait(r, step, nil, why)
			res.Reasons[string(reason.Code)]++
			res.Steps = append(res.Steps, &pb.QueuedStep{
				Tenant: string(r.Tenant), Run: string(r.ID), Workflow: r.Workflow.Name, Step: step.ID,
				QueuedAt: timestamppb.New(step.Last().QueuedAt), Reason: wire.WaitReason(reason),
			})
		}
		return true
	})
	slices.SortStableFunc(res.GetSteps(), func(a, b *pb.QueuedStep) int { return a.GetQueuedAt().AsTime().Compare(b.GetQueuedAt().AsTime()) })
	res.Total = int32(len(res.GetSteps()))
	res.Steps = res.GetSteps()[:min(paging.Limit(ctx, limit), len(res.GetSteps()))]
	for _, step := range res.GetSteps() {
		describeRequest(v.Run(ci.RunID(step.GetRun())), step)
	}
	return res, nil
}

func queueWaits(v *state.View, visible func(ci.TenantID) bool, hours int32) ([]*pb.QueueWaits, error) {
	if hours == 0 {
		return nil, nil
	}
	if hours < 0 || hours > maxWaitHours {
		return nil, ci.FieldErrorf(ci.Invalid, "wait_hours", "wait_hours is %d; it must be between 0 and %d", hours, maxWaitHours)
	}
	now := time.Now()
	span := time.Duration(hours) * time.Hour
	waits := usage.NewWaits(now, span)
	load := usage.NewLoad(now, span)
	addCapacity(load, v, visible, now)
	v.RunsDesc("", func(r *ci.Run) bool {
		if visible(r.Tenant) {
			waits.Add(r)
		}
		load.AddRun(r, visible(r.Tenant))
		return true // an old run may have been retried
	})
	var periods []*pb.QueueWaits
	means := load.Periods()
	for i, p := range waits.Periods() {
		periods = append(periods, &pb.QueueWaits{
			Start: timestamppb.New(p.Start), Attempts: int32(p.Attempts), MedianSeconds: p.Median.Seconds(), LongestSeconds: p.Longest.Seconds(),
			RunningSteps: means[i].Running, WaitingSteps: means[i].Waiting, Slots: means[i].Slots,
		})
	}
	return periods, nil
}

// addCapacity adds the slots of the shared pools and of those of the visible tenants. The agents of a group that scales
// are removed with their hosts, so its samples count instead.
func addCapacity(load *usage.Load, v *state.View, visible func(ci.TenantID) bool, now time.Time) {
	scaling := state.ScalingOf(v)
	sampled := map[scale.Key]bool{}
	for _, g := range scaling.Groups() {
		pool := v.Pool(g.Pool)
		usable := pool != nil && (pool.Tenant == "" || visible(pool.Tenant))
		if !usable || g.Slots == 0 {
			continue
		}
		sampled[g.Key()] = true
		until := now
		for _, sample := range slices.Backward(scaling.Samples(g.Key())) {
			load.AddScaled(sample.At, until, sample.Hosts*g.Slots)
			until = sample.At
		}
	}
	for _, agent := range v.Agents() {
		host := scaling.HostOf(agent.ID)
		switch {
		case agent.Tenant != "" && !visible(agent.Tenant):
		case host != nil && sampled[host.Group]:
			load.AddScaledAgent(agent)
		default:
			load.AddAgent(agent)
		}
	}
}

// describeRequest adds what a queued step asks of its host.
func describeRequest(r *ci.Run, m *pb.QueuedStep) {
	m.RunName = ci.RunName(r.Workflow.Name, r.Number)
	m.Resources = wire.Resources(r.Step(m.GetStep()).Last().Resources)
	rendered, err := expr.RenderPlace(r, r.Workflow.Step(m.GetStep()))
	if err != nil {
		return // the engine ends such a step
	}
	m.Queue = rendered.Queue
	m.Tags = rendered.Tags
	m.Executor = rendered.Executor
}
