package api

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/runs/debugrun"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// shellService serves StepShellService. It keeps no state: the agents hold the sessions.
type shellService struct{ a *API }

// StartDebugRun creates the debug run of a finished step. That of a debug run is another one of its original.
func (s shellService) StartDebugRun(ctx context.Context, req *pb.StartDebugRunRequest) (*pb.StartDebugRunResponse, error) {
	v := s.a.cfg.Store.View()
	r, err := s.a.findOriginal(ctx, v, req.GetRun())
	if err != nil {
		return nil, err
	}
	step, err := findStep(r, req.GetStep())
	if err != nil {
		return nil, err
	}
	caller := s.a.cfg.Caller(ctx)
	planned, decision, err := debugrun.Plan(v, debugrun.Request{
		Original: r, Step: step.ID, NoRun: req.GetNoRun(), By: caller.Actor, Admin: caller.roleIn(r.Tenant) == ci.RoleAdmin, Root: s.a.cfg.Root,
		Run: req.GetRunCommand(), Ask: req.GetAsk(), Upstream: s.upstream(ctx, v, r),
	})
	if err != nil {
		return nil, err
	}
	res := &pb.StartDebugRunResponse{RunsCommand: new(false), Concerns: decision.Concerns}
	if decision.Ask {
		return res, nil
	}
	hostPaths := caller.Tenant == "" || state.LinkOf(v, r) != nil
	created, err := s.a.cfg.Submitter.SubmitDebug(ctx, submit.Request{
		Actor: caller.Actor, Key: req.GetIdempotencyKey(), Digest: requestDigest(ctx), HostPaths: hostPaths,
	}, *planned)
	if err != nil {
		return nil, err
	}
	v = s.a.cfg.Store.View()
	run, err := s.a.find(ctx, v, string(created.Run))
	if err != nil {
		return nil, err
	}
	res.Run = s.a.render(ctx, v, run)
	stored := run.Workflow.Steps[0].Debug // a repeated idempotency key returns the earlier run
	res.RunsCommand = new(stored != nil && !stored.NoRun)
	return res, nil
}

// upstream returns the runs that led to r, nearest first, up to the first that the caller cannot read.
func (s shellService) upstream(ctx context.Context, v *state.View, r *ci.Run) (chain []*ci.Run) {
	for debugrun.UpstreamOf(r) != "" {
		parent, err := s.a.find(ctx, v, string(debugrun.UpstreamOf(r)))
		if err != nil {
			break // the plan makes that a concern
		}
		chain = append(chain, parent)
		r = parent
	}
	return chain
}

type shellRequest interface {
	GetRun() string
	GetStep() string
}

// find returns a step in which the caller may use a shell.
func (s shellService) find(ctx context.Context, v *state.View, req shellRequest) (*ci.Run, *ci.StepRun, error) {
	r, err := s.a.find(ctx, v, req.GetRun())
	if err != nil {
		return nil, nil, err
	}
	step, err := findStep(r, req.GetStep())
	if err != nil {
		return nil, nil, err
	}
	caller := s.a.cfg.Caller(ctx)
	admin := caller.roleIn(r.Tenant) == ci.RoleAdmin
	return r, step, cmp.Or(state.CheckShellStep(r.Workflow.Step(step.ID)), state.AuthorizeShell(r, step.ID, caller.Actor, admin))
}

// ask sends a request to an attempt's agent. A session belongs to one caller and attempt, which the agent checks.
func (s shellService) ask(ctx context.Context, r *ci.Run, at *ci.Attempt, req orders.ShellRequest) (*orders.ShellResponse, error) {
	caller := s.a.cfg.Caller(ctx)
	req.Attempt = at.ID
	req.Tenant = r.Tenant
	req.Caller = string(at.ID) + "/" + caller.owner() + "/" + caller.Actor.Name
	return relay(ctx, s.a, at.Agent, orders.Shell, req.Read, req)
}

// OpenStepShell commits the audit entry and the manual input, and then starts the command.
func (s shellService) OpenStepShell(ctx context.Context, req *pb.OpenStepShellRequest) (*pb.OpenStepShellResponse, error) {
	v := s.a.cfg.Store.View()
	r, step, err := s.find(ctx, v, req)
	if err != nil {
		return nil, err
	}
	at := step.Last()
	switch {
	case step.State.Terminal() && r.Debug != nil:
		return nil, ci.Errorf(ci.Conflict, "debug run %s has ended: %s", r.ID, cmp.Or(step.Message, string(step.Reason)))
	case step.State.Terminal():
		return nil, ci.Errorf(ci.Conflict, "step %s has finished (%s); run `slipway step shell` again for a debug run", step.ID, step.State)
	case at == nil || at.Agent == "" || at.Decided() != 0:
		return &pb.OpenStepShellResponse{Waiting: s.waiting(ctx, v, r, step)}, nil
	}
	// A step that cannot have a shell must not lose its value as evidence.
	probe, err := s.ask(ctx, r, at, orders.ShellRequest{Probe: true})
	if err != nil {
		return nil, err
	}
	if !probe.Ready {
		return &pb.OpenStepShellResponse{Waiting: "preparing the step on " + cmp.Or(at.AgentName, "its host")}, nil
	}
	caller := s.a.cfg.Caller(ctx)
	if err := s.a.claimOwnKey(ctx, keysOfSessions); err != nil {
		return nil, err
	}
	// As in StartExec, the entry has no idempotency key.
	err = s.a.propose(ctx, "", &state.OpenShell{
		Run: r.ID, Step: step.ID, Attempt: at.ID, Command: req.GetCommand(), Terminal: req.GetTerminal() != nil,
		Admin: caller.roleIn(r.Tenant) == ci.RoleAdmin, AuditRepeat: r.Debug != nil,
	})
	if err != nil {
		return nil, err
	}
	var open orders.ShellRequest
	open.Session = id.Hash(string(at.ID) + " " + caller.Actor.String() + " " + cmp.Or(req.GetIdempotencyKey(), id.New()))
	open.Exec = &service.ExecCommand{Command: req.GetCommand(), Terminal: terminalSize(req.GetTerminal())}
	_, err = s.ask(ctx, r, at, open)
	if err != nil {
		return nil, err
	}
	warnings := slices.Concat(debugrun.CommandWarnings(r), debugrun.ImageWarnings(r, probe.ImageDigest))
	return &pb.OpenStepShellResponse{Session: string(at.ID) + "." + open.Session, Warnings: warnings}, nil
}

// waiting says why a step has no host.
func (s shellService) waiting(ctx context.Context, v *state.View, r *ci.Run, step *ci.StepRun) string {
	rendered := s.a.render(ctx, v, r).GetSteps()[slices.Index(r.Steps, step)]
	return cmp.Or(rendered.GetWaitReason().GetMessage(), "the step is "+string(step.State))
}

// use authorizes and sends a request about a session.
func (s shellService) use(ctx context.Context, req shellRequest, session string, ask service.ConsoleRequest) (*orders.ShellResponse, error) {
	r, step, err := s.find(ctx, s.a.cfg.Store.View(), req)
	if err != nil {
		return nil, err
	}
	attempt, name, _ := strings.Cut(session, ".")
	at := step.Attempt(ci.AttemptID(attempt))
	switch {
	case at == nil:
		return nil, ci.FieldErrorf(ci.NotFound, "session", "there is no such shell session")
	case at.Agent == "":
		return nil, ci.Errorf(ci.Unavailable, "this coordinator does not know the step's host yet")
	}
	ask.Session = name
	return s.ask(ctx, r, at, orders.ShellRequest{ConsoleRequest: ask})
}

// ReadStepShell returns a command's next output.
func (s shellService) ReadStepShell(ctx context.Context, req *pb.ReadStepShellRequest) (*pb.ReadStepShellResponse, error) {
	got, err := s.use(ctx, req, req.GetSession(), service.ConsoleRequest{Read: &service.ConsoleRead{Cursor: req.GetCursor(), Wait: consoleWait}})
	if err != nil {
		return nil, err
	}
	res := execOutput(&got.ConsoleResponse)
	return &pb.ReadStepShellResponse{Output: res.GetOutput(), Cursor: res.GetCursor(), ExitCode: res.ExitCode}, nil
}

// WriteStepShell passes input to a command, or ends it.
func (s shellService) WriteStepShell(ctx context.Context, req *pb.WriteStepShellRequest) (*pb.WriteStepShellResponse, error) {
	input, err := execInput(req)
	if err != nil {
		return nil, err
	}
	if req.GetHangUp() {
		input = nil
	}
	got, err := s.use(ctx, req, req.GetSession(), service.ConsoleRequest{Write: input})
	if err != nil {
		return nil, err
	}
	return &pb.WriteStepShellResponse{Offset: got.Offset}, nil
}
