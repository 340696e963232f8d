package api

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// consoleWait is how long an agent holds a read, and consoleGrace how much longer it may take to answer.
	consoleWait, consoleGrace = 20 * time.Second, 15 * time.Second
	maxExecInput              = 1 << 20
)

// consoleService serves ConsoleService. It keeps no state: the agents hold the sessions.
type consoleService struct{ a *API }

// ask sends a request to an agent, through whichever coordinator holds its stream.
func (c consoleService) ask(ctx context.Context, agent ci.AgentID, req *service.ConsoleRequest) (*service.ConsoleResponse, error) {
	return relay(ctx, c.a, agent, orders.Console, req.Read, *req)
}

// request returns the part that all of a caller's requests about a service share.
func (c consoleService) request(ctx context.Context, s *service.Service) *service.ConsoleRequest {
	caller := c.a.cfg.Caller(ctx)
	return &service.ConsoleRequest{Key: s.Key, Tenant: s.Tenant, Caller: caller.owner() + "/" + caller.Actor.Name}
}

// findForExec is findService for a caller who may run their own command beside the service's secrets.
func (c consoleService) findForExec(ctx context.Context, v *state.View, req serviceRequest) (*service.Service, error) {
	s, err := c.a.findService(ctx, v, req)
	if err != nil {
		return nil, err
	}
	caller := c.a.cfg.Caller(ctx)
	if caller.roleIn(s.Tenant) == ci.RoleAdmin {
		return s, nil
	}
	if v.Environment(s.Key.Environment).Tier == service.TierProduction {
		return nil, ci.Errorf(ci.Forbidden, "exec, run or forward in the production environment %s needs the role admin in tenant %s, "+
			"and %s has the role %s", s.Key.Environment, s.Tenant, caller.Actor.Name, caller.roleIn(s.Tenant))
	}
	if why := whyExecNeedsAdmin(v, s); why != "" {
		return nil, ci.Errorf(ci.Forbidden, "exec, run or forward in %s needs the role admin in tenant %s, because %s; %s has the role %s",
			s.Key, s.Tenant, why, caller.Actor.Name, caller.roleIn(s.Tenant))
	}
	return s, nil
}

// whyExecNeedsAdmin checks the deployment of every instance, because an instance of a failed or replaced one still has its secrets.
func whyExecNeedsAdmin(v *state.View, s *service.Service) string {
	if owner := v.Service(s.Key.Owner()); owner != nil { // a database is judged as its service
		s = owner
	}
	numbers := []int{s.Current, s.Target}
	for _, in := range s.Instances {
		numbers = append(numbers, in.Deployment)
	}
	slices.Sort(numbers)
	for _, number := range slices.Compact(numbers) {
		d := v.Deployment(s.Key, number)
		if d == nil {
			continue
		}
		if why := v.WhyGuarded(d); why != "" {
			return why
		}
		if secret := v.ProtectedSecret(d); secret != nil {
			return "it uses the protected " + secret.ID.String()
		}
	}
	return ""
}

// chooseInstance returns the instance whose ID ends with suffix. Without a suffix it
// returns the oldest of a process that runs, and prefers one that is healthy.
func chooseInstance(v *state.View, s *service.Service, suffix, process string) (*service.Instance, error) {
	var found []*service.Instance
	var ids []string
	for i := range s.Instances {
		in := &s.Instances[i]
		switch in.Status.State {
		case service.StateStarting, service.StateHealthy, service.StateUnhealthy, service.StateDraining:
			ids = append(ids, string(in.ID))
			selected := in.Process == storedProcess(process) && (!in.Task || in.IsJob()) || suffix != "" && process == ""
			if selected && strings.HasSuffix(string(in.ID), suffix) {
				found = append(found, in)
			}
		default:
		}
	}
	switch {
	case len(found) == 0 && process != "":
		return nil, ci.FieldErrorf(ci.NotFound, "process", "%s has no such running instance of process %q; see `slipway service show %s`",
			s.Key, ci.Cut(process, maxName), s.Key.Environment)
	case len(found) == 0 && suffix == "":
		return nil, ci.Errorf(ci.Conflict, "%s has no running instance; see `slipway service show %s`", s.Key, s.Key.Environment)
	case len(found) == 0:
		return nil, ci.FieldErrorf(ci.NotFound, "instance", "%s has no running instance %q; it has %s", s.Key, ci.Cut(suffix, maxName), names(ids))
	case len(found) > 1 && suffix != "":
		return nil, ci.FieldErrorf(ci.Invalid, "instance", "%q matches several instances; give more of the ID: %s", suffix, names(ids))
	}
	rank := func(in *service.Instance) int {
		switch agent := v.Agent(in.Agent); {
		case agent == nil || agent.Away():
			return 2
		case !in.Healthy():
			return 1
		}
		return 0
	}
	return slices.MinFunc(found, func(a, b *service.Instance) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.ID, b.ID))
	}), nil
}

func terminalSize(t *pb.TerminalSize) *service.TerminalSize {
	if t == nil {
		return nil
	}
	return &service.TerminalSize{Rows: t.GetRows(), Columns: t.GetColumns()}
}

// StartExec commits the audit entry and then starts the command.
func (c consoleService) StartExec(ctx context.Context, req *pb.StartExecRequest) (*pb.StartExecResponse, error) {
	v := c.a.cfg.Store.View()
	s, err := c.findForExec(ctx, v, req)
	if err != nil {
		return nil, err
	}
	in, err := chooseInstance(v, s, strings.ToLower(req.GetInstance()), req.GetProcess())
	if err != nil {
		return nil, err
	}
	if err := c.a.claimOwnKey(ctx, keysOfSessions); err != nil {
		return nil, err
	}
	// The entry has no idempotency key: a repeated key would skip it, although the agent
	// may have forgotten the session by then and run the command again.
	op := &state.RecordExec{Key: s.Key, Instance: in.ID, Command: req.GetCommand(), Terminal: req.GetTerminal() != nil}
	if err := c.a.propose(ctx, "", op); err != nil {
		return nil, err
	}
	ask := c.request(ctx, s)
	ask.Session = id.Hash(ask.Caller + " " + cmp.Or(req.GetIdempotencyKey(), id.New()))
	ask.Exec = &service.ExecCommand{Instance: in.ID, Command: req.GetCommand(), Terminal: terminalSize(req.GetTerminal())}
	if _, err := c.ask(ctx, in.Agent, ask); err != nil {
		return nil, err
	}
	return &pb.StartExecResponse{Session: string(in.Agent) + "." + ask.Session, Instance: string(in.ID)}, nil
}

type sessionRequest interface {
	serviceRequest
	GetSession() string
}

// session authorizes a call about a running command. The agent checks that the session is the caller's.
func (c consoleService) session(ctx context.Context, req sessionRequest) (ci.AgentID, *service.ConsoleRequest, error) {
	v := c.a.cfg.Store.View()
	s, err := c.findForExec(ctx, v, req)
	if err != nil {
		return "", nil, err
	}
	ask := c.request(ctx, s)
	agent, session, _ := strings.Cut(req.GetSession(), ".")
	if ask.Session = session; v.Host(ci.AgentID(agent)) == nil {
		return "", nil, ci.FieldErrorf(ci.NotFound, "session", "there is no such exec session")
	}
	return ci.AgentID(agent), ask, nil
}

// ReadExec returns a command's next output.
func (c consoleService) ReadExec(ctx context.Context, req *pb.ReadExecRequest) (*pb.ReadExecResponse, error) {
	agent, ask, err := c.session(ctx, req)
	if err != nil {
		return nil, err
	}
	ask.Read = &service.ConsoleRead{Cursor: req.GetCursor(), Wait: consoleWait}
	got, err := c.ask(ctx, agent, ask)
	if err != nil {
		return nil, err
	}
	return execOutput(got), nil
}

// WriteExec passes input to a command.
func (c consoleService) WriteExec(ctx context.Context, req *pb.WriteExecRequest) (*pb.WriteExecResponse, error) {
	agent, ask, err := c.session(ctx, req)
	if err != nil {
		return nil, err
	}
	ask.Write, err = execInput(req)
	if err != nil {
		return nil, err
	}
	got, err := c.ask(ctx, agent, ask)
	if err != nil {
		return nil, err
	}
	return &pb.WriteExecResponse{Offset: got.Offset}, nil
}
