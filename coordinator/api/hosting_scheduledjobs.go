package api

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// ListJobs returns the jobs of the deployment that serves.
func (p processService) ListJobs(ctx context.Context, req *pb.ListJobsRequest) (*pb.ListJobsResponse, error) {
	v := p.a.cfg.Store.View()
	s, err := p.a.findService(ctx, v, req)
	if err != nil {
		return nil, err
	}
	res, current := &pb.ListJobsResponse{}, v.Deployment(s.Key, s.Current)
	if current == nil {
		return res, nil
	}
	for _, def := range current.Config.Jobs {
		job := state.JobsOf(v).Get(s.Key, def.Name)
		out := &pb.Job{
			Name: def.Name, Schedule: def.Schedule, Timezone: cmp.Or(def.Timezone, "UTC"),
			TimeoutSeconds: int32(def.Timeout / time.Second), NextAt: timeOrNil(job.Next),
		}
		if len(job.Runs) > 0 {
			out.LastRun = renderJobRun(job.Name, &job.Runs[0])
		}
		res.Jobs = append(res.Jobs, out)
	}
	return res, nil
}

// findJob returns a job that the service has, or that still has a run.
func findJob(v *state.View, s *service.Service, name string) (*service.Job, error) {
	job, known := state.JobsOf(v).Get(s.Key, name), []string(nil)
	if current := v.Deployment(s.Key, s.Current); current != nil {
		for _, def := range current.Config.Jobs {
			if known = append(known, def.Name); def.Name == name {
				return job, nil
			}
		}
	}
	if len(job.Runs) == 0 && name != service.OneOff {
		return nil, ci.FieldErrorf(ci.NotFound, "job", "%s has no job %q; it has %s", s.Key, ci.Cut(name, maxName), names(known))
	}
	return job, nil
}

// ListJobRuns returns a job's history.
func (p processService) ListJobRuns(ctx context.Context, req *pb.ListJobRunsRequest) (*pb.ListJobRunsResponse, error) {
	v := p.a.cfg.Store.View()
	s, err := p.a.findService(ctx, v, req)
	if err != nil {
		return nil, err
	}
	job, err := findJob(v, s, req.GetJob())
	if err != nil {
		return nil, err
	}
	res := &pb.ListJobRunsResponse{}
	for i := range job.Runs {
		if req.GetNumber() == 0 || int(req.GetNumber()) == job.Runs[i].Number {
			res.Runs = append(res.Runs, renderJobRun(job.Name, &job.Runs[i]))
		}
	}
	if req.GetNumber() != 0 && len(res.GetRuns()) == 0 {
		return nil, ci.FieldErrorf(ci.NotFound, "number", "job %s has no run %d; its history has the last %d",
			job.Name, req.GetNumber(), service.KeptJobRuns)
	}
	return res, nil
}

// StartJob starts a run outside the schedule. Like a restart, it runs only what the gates have passed.
func (p processService) StartJob(ctx context.Context, req *pb.StartJobRequest) (*pb.StartJobResponse, error) {
	v := p.a.cfg.Store.View()
	s, err := p.a.findService(ctx, v, req)
	if err != nil {
		return nil, err
	}
	if req.GetJob() == service.OneOff {
		return nil, ci.FieldErrorf(ci.Invalid, "job", "start a one-off command with `slipway service run`")
	}
	job, err := findJob(v, s, req.GetJob())
	if err != nil {
		return nil, err
	}
	if err := p.checkJob(ctx, s); err != nil {
		return nil, err
	}
	run, err := p.start(ctx, &state.StartJob{Key: s.Key, Job: job.Name}, req.GetIdempotencyKey())
	return &pb.StartJobResponse{Run: run}, err
}

// checkJob returns why the caller may not start or cancel a service's jobs, or nil. An admin always may,
// as with one-off commands: no promotion would stop a runaway job.
func (p processService) checkJob(ctx context.Context, s *service.Service) error {
	caller := p.a.cfg.Caller(ctx)
	if caller.roleIn(s.Tenant) == ci.RoleAdmin {
		return nil
	}
	return p.a.cfg.Pipelines.CheckJob(ctx, s.Key, caller.owner())
}

func (p processService) start(ctx context.Context, op *state.StartJob, idempotencyKey string) (*pb.JobRun, error) {
	if err := p.a.claimOwnKey(ctx, keysOfJobs); err != nil {
		return nil, err
	}
	op.ID = id.Hash(p.a.cfg.Caller(ctx).Actor.String() + "\x00" + cmp.Or(idempotencyKey, id.New()))[:26]
	if err := p.a.propose(ctx, "", op); err != nil {
		return nil, err
	}
	for _, run := range state.JobsOf(p.a.cfg.Store.View()).Get(op.Key, op.Job).Runs {
		if run.ID == op.ID {
			return renderJobRun(op.Job, &run), nil
		}
	}
	return nil, ci.Errorf(ci.Conflict, "job %s of %s was removed while it was being started", op.Job, op.Key)
}

// CancelJob stops a run. Stopping a one-off command needs the permission to start one.
func (p processService) CancelJob(ctx context.Context, req *pb.CancelJobRequest) (*pb.CancelJobResponse, error) {
	v := p.a.cfg.Store.View()
	s, err := p.a.findService(ctx, v, req)
	if err != nil {
		return nil, err
	}
	job, err := findJob(v, s, req.GetJob())
	if err != nil {
		return nil, err
	}
	if job.Name == service.OneOff {
		_, err = consoleService(p).findForExec(ctx, v, req)
	} else {
		err = p.checkJob(ctx, s)
	}
	if err != nil {
		return nil, err
	}
	op := &state.CancelJob{Key: s.Key, Job: job.Name, Number: int(req.GetNumber())}
	switch active := job.Active(); {
	case op.Number != 0:
	case len(active) == 0:
		return nil, ci.Errorf(ci.Conflict, "job %s of %s is not running", job.Name, s.Key)
	case len(active) > 1:
		return nil, ci.FieldErrorf(ci.Invalid, "number", "%s runs %d one-off commands; give the number of one", s.Key, len(active))
	default:
		op.Number = active[0].Number
	}
	if err := p.a.propose(ctx, "", op); err != nil {
		return nil, err
	}
	run := cmp.Or(state.JobsOf(p.a.cfg.Store.View()).Get(s.Key, job.Name).Run(op.Number), job.Run(op.Number))
	return &pb.CancelJobResponse{Run: renderJobRun(job.Name, run)}, nil
}

func timeOrNil(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// renderJobRun leaves out a one-off's command line, which only readers of the audit log see.
func renderJobRun(job string, r *service.JobRun) *pb.JobRun {
	if r == nil {
		return nil
	}
	out := &pb.JobRun{
		Job: job, Number: int32(r.Number), State: string(r.State), Done: r.State.Terminal(), Message: r.Message,
		ScheduledAt: timeOrNil(r.Tick), CanceledBy: r.CanceledBy, Release: r.Release, Instance: string(r.Instance),
		MissedTicks: int32(r.Missed), SkippedTicks: int32(r.Skipped),
		CreatedAt: timeOrNil(r.CreatedAt), StartedAt: timeOrNil(r.StartedAt), FinishedAt: timeOrNil(r.FinishedAt),
	}
	if r.Tick.IsZero() {
		out.By = r.By.String()
	}
	if r.Exited {
		out.ExitCode = new(int32(r.ExitCode))
	}
	return out
}
