package dispatch

import (
	"context"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/join"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Register opens a session.
func (s *Service) Register(ctx context.Context, req *pb.RegisterRequest) (*pb.RegisterResponse, error) {
	id, err := s.caller(ctx)
	if err != nil {
		return nil, err
	}
	cluster := s.cfg.Store.View().Cluster().ID
	if req.GetCluster() != cluster {
		return nil, ci.FieldErrorf(ci.Invalid, "cluster", "agent %s wants to join cluster %q, but this is %q: correct its configuration, or its data directory is another cluster's", id, req.GetCluster(), cluster)
	}
	a := wire.RegisteredAgent(req)
	a.ID = id
	if a.Name == "" || a.BootID == "" || a.Slots < 1 {
		return nil, ci.Errorf(ci.Invalid, "cannot register agent %s: it needs a name, a boot id and at least one slot", id)
	}
	if err := checkRegistrationSize(&a); err != nil {
		return nil, err
	}
	if a.TooOld() {
		return nil, s.refuseTooOld(ctx, &a)
	}
	if !s.registrations.allow(id, time.Now()) {
		return nil, ci.Errorf(ci.Exhausted, "agent %s (%s) registers too often: check its log for crashes or lost connections; it may try again in %s", id, a.Name, sessionInterval)
	}
	if err := s.checkDuplicate(ctx, &a, req.GetStarted()); err != nil {
		return nil, err
	}
	if err := s.propose(ctx, agentActor(&a), &state.RegisterAgent{Agent: a, Started: req.GetStarted()}); err != nil {
		s.recordNameConflict(ctx, &a, err)
		s.cfg.Log.WarnContext(ctx, "cannot register an agent", "agent", id, "name", a.Name, "error", err)
		return nil, err
	}
	s.liveness.mark(id)
	got := s.cfg.Store.View().Agent(id)
	if got == nil {
		return nil, ci.Errorf(ci.Unavailable, "agent %s is registered, but this coordinator has not applied that yet: try again", id)
	}
	if got.Instance != a.Instance {
		return nil, replacedBy(got, fmt.Sprintf("agent %s registered, but another process immediately replaced its session", id))
	}
	s.cfg.Log.InfoContext(ctx, "agent registered", "agent", id, "name", got.Name, "session", got.Incarnation)
	return &pb.RegisterResponse{
		Pool:    join.PoolMessage(pool(s.cfg.Store.View(), got)),
		Scaled:  state.ScalingOf(s.cfg.Store.View()).HostOf(id) != nil,
		AgentId: string(id), Incarnation: got.Incarnation, Cluster: cluster,
		Store:            &pb.StoreInfo{Root: s.cfg.Root},
		HeartbeatSeconds: s.cfg.Heartbeat.Seconds(),
		SelfFenceSeconds: s.cfg.Fencing.SelfFence.Seconds(), FenceGraceSeconds: s.cfg.Fencing.Grace.Seconds(),
	}, nil
}

// pool returns an agent's pool according to the state. The pool in its node credentials may be out of date.
func pool(v *state.View, a *ci.Agent) ci.Pool {
	if p := v.Pool(a.Pool); p != nil {
		return *p
	}
	return ci.Pool{Name: a.Pool} // the pool was deleted, so the agent serves no tenant
}

// Accept commits the agent's acceptance of an attempt. The response says whether the agent may run it.
func (s *Service) Accept(ctx context.Context, req *pb.AcceptRequest) (*pb.AcceptResponse, error) {
	a, v, err := s.session(ctx, req.GetIncarnation())
	if err != nil {
		return nil, err
	}
	ref, ok, err := s.lookupAttempt(ctx, v, a.ID, ci.AttemptID(req.GetAttempt()), findLive)
	if err != nil {
		return nil, err
	}
	if !ok {
		return &pb.AcceptResponse{Run: false}, nil
	}
	err = s.propose(ctx, agentActor(a), &state.AcceptAttempt{
		Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt,
		Fence: req.GetFence(), Agent: a.ID, Incarnation: a.Incarnation,
	})
	if err := s.errorForAgent(a, err); err != nil {
		return nil, err
	}
	if err != nil {
		return &pb.AcceptResponse{Run: false}, nil
	}
	if _, at := resolveAttempt(s.cfg.Store.View(), ref); at != nil {
		return &pb.AcceptResponse{Run: at.Live() && at.Want == ci.WantRun, Want: at.Want.String()}, nil
	}
	return &pb.AcceptResponse{Run: false}, nil
}

// Report commits an attempt's status report. A late report is not an error: the response has Accepted set to
// false, and the agent cleans up as usual.
func (s *Service) Report(ctx context.Context, req *pb.ReportRequest) (*pb.ReportResponse, error) {
	a, v, err := s.session(ctx, req.GetIncarnation())
	if err != nil {
		return nil, err
	}
	r, err := wire.ReportFrom(req)
	if err != nil {
		return nil, err
	}
	ref, ok, err := s.lookupAttempt(ctx, v, a.ID, r.Attempt, findLiveOrEnded)
	if err != nil {
		return nil, err
	}
	if !ok {
		return &pb.ReportResponse{Accepted: false}, nil
	}
	outcome := r.Outcome
	if r.Phase == wire.PhaseRejected {
		outcome = ci.AttemptRejected
	}
	op := &state.ReportAttempt{
		Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt,
		Fence: r.Fence, Agent: a.ID, Incarnation: a.Incarnation,
		Phase: r.Phase, Outcome: outcome, Reason: r.Reason, Message: r.Message,
		Exited: r.Exited, ExitCode: r.ExitCode, Outputs: r.Outputs,
		Log: r.Log, Artifacts: r.Artifacts,
		StartedAt: r.StartedAt, FinishedAt: r.FinishedAt, ImageDigest: r.ImageDigest,
		Usage: r.Usage, ServiceDigests: r.ServiceDigests, ToolCaches: r.ToolCaches, Preparation: r.Preparation,
		Caches: r.Caches, Images: r.Images,
	}
	_, at := resolveAttempt(s.cfg.Store.View(), ref)
	truncateReport(op, at)
	handled, err := s.reportAndFinishRun(ctx, agentActor(a), op)
	if !handled {
		err = s.propose(ctx, agentActor(a), op)
	}
	if err := s.errorForAgent(a, err); err != nil {
		return nil, err
	}
	if err != nil {
		s.cfg.Log.InfoContext(ctx, "refused a late report", "attempt", r.Attempt, "agent", a.ID, "phase", r.Phase, "why", err)
	}
	return &pb.ReportResponse{Accepted: err == nil}, nil
}

// errorForAgent maps a proposal's error to the error that the agent receives. It returns nil for success and
// for a definitive rejection (Conflict or NotFound), and passes other errors on. If the session ended during
// a rejected call, it returns the session error, so that the agent's next session repeats the call.
func (s *Service) errorForAgent(a *ci.Agent, err error) error {
	if k := ci.KindOf(err); err == nil || k != ci.Conflict && k != ci.NotFound {
		return err
	}
	_, sessionErr := checkSession(s.cfg.Store.View(), a.ID, a.Incarnation)
	return sessionErr
}

// lookupAttempt finds one of the agent's attempts. An agent abandons an attempt that the coordinator does not
// know, so after a miss it catches up with the leader and searches again.
func (s *Service) lookupAttempt(ctx context.Context, v *state.View, agent ci.AgentID, id ci.AttemptID,
	find func(*state.View, ci.AgentID, ci.AttemptID) (state.AttemptRef, bool),
) (state.AttemptRef, bool, error) {
	if ref, ok := find(v, agent, id); ok {
		return ref, true, nil
	}
	if err := s.cfg.Verify(ctx); err != nil {
		return state.AttemptRef{}, false, err
	}
	ref, ok := find(s.cfg.Store.View(), agent, id)
	return ref, ok, nil
}

func findLiveOrEnded(v *state.View, agent ci.AgentID, id ci.AttemptID) (state.AttemptRef, bool) {
	if ref, ok := findLive(v, agent, id); ok {
		return ref, true
	}
	return findEnded(v, agent, id)
}

// findLive finds an attempt among those that the agent holds.
func findLive(v *state.View, agent ci.AgentID, id ci.AttemptID) (state.AttemptRef, bool) {
	for _, ref := range v.AttemptsOf(agent) {
		if ref.Attempt == id {
			return ref, true
		}
	}
	return state.AttemptRef{}, false
}

// maxSearch limits the number of runs that findEnded searches.
const maxSearch = 10_000

// findEnded finds a finished attempt of the agent, which repeats a report if the response was lost. IDs are
// ordered by time and a run is created before its attempts, so the search goes backward from the attempt's
// ID.
func findEnded(v *state.View, agent ci.AgentID, id ci.AttemptID) (ref state.AttemptRef, ok bool) {
	left := maxSearch
	v.RunsDesc(ci.RunID(id), func(r *ci.Run) bool {
		for _, st := range r.Steps {
			if at := st.Attempt(id); at != nil && at.Agent == agent {
				ref, ok = state.AttemptRef{Run: r.ID, Step: st.ID, Attempt: id}, true
			}
		}
		left--
		return !ok && left > 0
	})
	return ref, ok
}

func resolveAttempt(v *state.View, ref state.AttemptRef) (*ci.Run, *ci.Attempt) {
	r := v.Run(ref.Run)
	if r == nil || r.Step(ref.Step) == nil {
		return nil, nil
	}
	return r, r.Step(ref.Step).Attempt(ref.Attempt)
}
