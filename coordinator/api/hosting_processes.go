package api

import (
	"cmp"
	"context"

	"github.com/slipway-ci/slipway/coordinator/hosting/servicehealth"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// processService serves ProcessService.
type processService struct{ a *API }

// ScaleProcess overrides the replicas of a process.
func (p processService) ScaleProcess(ctx context.Context, req *pb.ScaleProcessRequest) (*pb.ScaleProcessResponse, error) {
	s, err := p.a.findService(ctx, p.a.cfg.Store.View(), req)
	if err != nil {
		return nil, err
	}
	op := &state.ScaleProcess{Key: s.Key, Process: ci.Cut(req.GetProcess(), maxName)}
	if req.Replicas != nil {
		op.Replicas = new(int(req.GetReplicas()))
	}
	if err := p.a.cfg.Pipelines.CheckOperation(ctx, s.Key, policy.OperationScale, p.a.cfg.Caller(ctx).owner()); err != nil {
		return nil, err
	}
	changed, err := p.a.save(ctx, op)
	if err != nil {
		return nil, err
	}
	v := p.a.cfg.Store.View()
	return &pb.ScaleProcessResponse{Service: renderServiceDetails(v, cmp.Or(v.Service(s.Key), s)), Changed: changed}, nil
}

// StartOneOff commits the audit entry together with the request for a container.
func (p processService) StartOneOff(ctx context.Context, req *pb.StartOneOffRequest) (*pb.StartOneOffResponse, error) {
	s, err := consoleService(p).findForExec(ctx, p.a.cfg.Store.View(), req)
	if err != nil {
		return nil, err
	}
	op := &state.StartJob{Key: s.Key, Job: service.OneOff, Deployment: s.Current, Command: req.GetCommand(), Terminal: req.GetTerminal()}
	down := p.a.cfg.Store.View().HealthyInstances(s) == 0
	op.Volumes = req.GetVolumes() || (down && s.Key.Resource() != "")
	if op.Volumes && !down {
		if err := p.a.checkRestart(ctx, s); err != nil {
			return nil, err
		}
	}
	run, err := p.start(ctx, op, req.GetIdempotencyKey())
	return &pb.StartOneOffResponse{Run: run, Volumes: op.Volumes}, err
}

// AttachOneOff connects the caller to their command, which starts it.
func (p processService) AttachOneOff(ctx context.Context, req *pb.AttachOneOffRequest) (*pb.AttachOneOffResponse, error) {
	v, console := p.a.cfg.Store.View(), consoleService(p)
	s, err := console.findForExec(ctx, v, req)
	if err != nil {
		return nil, err
	}
	run := state.JobsOf(v).Get(s.Key, service.OneOff).Run(int(req.GetNumber()))
	if run == nil || run.By != p.a.cfg.Caller(ctx).Actor {
		return nil, ci.FieldErrorf(ci.NotFound, "number", "you have no one-off command %d in %s", req.GetNumber(), s.Key)
	}
	res := &pb.AttachOneOffResponse{Run: renderJobRun(service.OneOff, run)}
	in := s.Instance(run.Instance)
	// A command that has started is attached again, because the first response may have been lost.
	if in == nil || run.StartedAt.IsZero() && (in.Status.State != service.StatePrepared || run.State.Terminal()) {
		return res, nil
	}
	ask := console.request(ctx, s)
	ask.Session = id.Hash(ask.Caller + " " + string(in.ID))
	ask.Exec = &service.ExecCommand{Instance: in.ID, Attach: true, Terminal: terminalSize(req.GetTerminal())}
	if _, err := console.ask(ctx, in.Agent, ask); err != nil {
		return nil, err
	}
	res.Session = string(in.Agent) + "." + ask.Session
	return res, nil
}

// storedProcess returns the stored form of the name of a process in a request.
func storedProcess(name string) string {
	if name == service.MainProcess {
		return ""
	}
	return name
}

// addProcesses adds the processes to a service.
func addProcesses(v *state.View, s *service.Service, out *pb.Service) {
	d := v.Deployment(s.Key, cmp.Or(s.Current, s.Target))
	if d == nil {
		return
	}
	for _, def := range d.Config.Processes {
		p := &pb.ServiceProcess{Name: def.Name, Replicas: int32(s.Replicas(d.For(def.Name)))}
		p.Scaled = int(p.GetReplicas()) != def.Replicas
		healthy, _ := servicehealth.Process(v, s, def.Name)
		p.Healthy = int32(healthy)
		out.Processes = append(out.Processes, p)
	}
}

// notifications names the receivers whose latest notification about a service was not delivered.
func (w *serviceWarnings) notifications(v *state.View, d *service.Deployment) {
	s := v.Service(d.Key)
	if s == nil || len(d.Config.Notify) == 0 {
		return
	}
	latest := map[string]*ci.Notification{}
	for _, n := range state.ServiceNotifications(v, s) {
		if n.Attempts > 0 {
			latest[n.Service.To.Address] = n
		}
	}
	for _, to := range d.Config.Notify {
		if n := latest[to.Address]; n != nil && n.State != ci.NotificationDelivered {
			w.add("notification_failed", "%s %s did not receive %s: %s; fix the cause, and run `slipway notification retry %s`",
				to.Kind, receiverName(to), n.Event, n.Error, n.ID)
		}
	}
}
