package dispatch

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// commitTimeout limits how long one batch may delay the next. An agent's fencing timer starts when it sends a
// heartbeat, so an early failure is more useful than a late acknowledgment.
const commitTimeout = 5 * time.Second

const (
	// progressItems limits the items in one Progress op, and so its size in the log.
	progressItems = 80
	seenItems     = 1000
)

// usageInterval is how often the usage of a running attempt is committed. The final report has the exact figures.
const usageInterval = time.Minute

// heartbeat is a request that waits for its batch.
type heartbeat struct {
	agent ci.AgentID
	req   *pb.HeartbeatRequest
	done  chan heartbeatResult // buffered; nil if another member forwarded the heartbeat
}

// heartbeatResult is the outcome of a heartbeat. known means that its session is still current.
type heartbeatResult struct {
	known bool
	err   error
}

// Heartbeat responds once a quorum has confirmed the leader. An acknowledgment therefore guarantees that the
// agent's lost_after timer has restarted.
func (s *Service) Heartbeat(ctx context.Context, req *pb.HeartbeatRequest) (*pb.HeartbeatResponse, error) {
	a, _, err := s.session(ctx, req.GetIncarnation())
	if f := fieldOf(err); f == FieldIncarnation || f == FieldSession {
		return &pb.HeartbeatResponse{Known: false}, nil
	}
	if err != nil {
		return nil, err
	}
	err = checkResumed(a, req)
	if err != nil {
		return nil, err
	}
	if req.GetSentAt() != nil && s.cfg.OnClock != nil {
		s.cfg.OnClock(a.ID, req.GetSentAt().AsTime())
	}
	window := s.reconnectWindow() // before the wait, during which a shutdown may close the streams
	b := &heartbeat{agent: a.ID, req: req, done: make(chan heartbeatResult, 1)}
	select {
	case s.heartbeats <- b:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case got := <-b.done:
		if got.err != nil {
			return nil, got.err
		}
		return &pb.HeartbeatResponse{Known: got.known, ReconnectWindowSeconds: window.Seconds()}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// reconnectSpacing is the average time between the reconnections of a failed coordinator's agents.
const reconnectSpacing = 3 * time.Millisecond

// reconnectWindow returns the time over which this coordinator's agents spread their reconnection
// if they lose it. The limit leaves an agent time to notice the loss and send a heartbeat before it
// counts as silent.
func (s *Service) reconnectWindow() time.Duration {
	return min(time.Duration(s.hub.size())*reconnectSpacing, s.cfg.SuspectAfter/4)
}

// newProgress returns the reported progress that the state does not have yet, so that an idle fleet writes
// none.
func (s *Service) newProgress(v *state.View, a *ci.Agent, sent []*pb.AttemptProgress, now ci.ClusterTime) []state.ProgressItem {
	if len(sent) == 0 {
		return nil
	}
	refs := map[ci.AttemptID]state.AttemptRef{}
	for _, ref := range v.AttemptsOf(a.ID) {
		refs[ref.Attempt] = ref
	}
	var out []state.ProgressItem
	for _, m := range sent {
		p, err := wire.ProgressFrom(m)
		if err != nil {
			s.cfg.Log.Warn("dropped an invalid progress report", "agent", a.ID, "error", err)
			continue
		}
		p.Note, p.ImageDigest = ci.Cut(p.Note, maxNote), ci.Cut(p.ImageDigest, maxName)
		ref, ok := refs[p.Attempt]
		if !ok {
			continue // finished, or assigned to another agent
		}
		_, at := resolveAttempt(v, ref)
		if at.Fence != p.Fence || at.State < ci.AttemptAccepted {
			continue
		}
		newUsage := at.Usage.Max(p.Usage) != at.Usage && s.usageDue(a, at, now)
		clearNote := p.Note == "" && at.Note != ""
		if alreadyRecorded(at, p) && !newUsage && !clearNote {
			continue
		}
		out = append(out, state.ProgressItem{
			Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt,
			Fence: p.Fence, Agent: a.ID, Incarnation: a.Incarnation,
			State: p.State, StartedAt: p.StartedAt, Progress: p.Progress, Note: p.Note, ImageDigest: p.ImageDigest,
			Usage: p.Usage, ClearNote: clearNote,
		})
	}
	return out
}

// usageDue is true for an attempt's first figures, and at its agent's first checkpoint in each minute of the attempt.
// That spreads the commits over time, and needs no record of the previous one.
func (s *Service) usageDue(a *ci.Agent, at *ci.Attempt, now ci.ClusterTime) bool {
	if at.Usage == (ci.Usage{}) {
		return true
	}
	minuteBegan := at.AssignedAt.Add(now.Sub(at.AssignedAt).Truncate(usageInterval))
	return minuteBegan > max(a.Seen, at.AssignedAt) && s.checkpointDue(a, now)
}

func (s *Service) checkpointDue(a *ci.Agent, now ci.ClusterTime) bool {
	return now.Sub(a.Seen) >= s.cfg.Checkpoint
}

// alreadyRecorded reports whether applying p would change nothing but the attempt's usage. It mirrors
// state.Progress, under which progress only advances.
func alreadyRecorded(at *ci.Attempt, p *wire.Progress) bool {
	return at.State >= p.State && at.Progress >= p.Progress &&
		(p.Note == "" || at.Note == p.Note) &&
		(p.ImageDigest == "" || at.ImageDigest != "") &&
		(p.StartedAt.IsZero() || !at.StartedAt.IsZero())
}

// runHeartbeats processes heartbeats one batch at a time until ctx ends. When a heartbeat arrives, it waits
// for the minimum interval since the last batch, and then takes all queued heartbeats.
func (s *Service) runHeartbeats(ctx context.Context) error {
	// The interval is a second, or a third of the heartbeat interval if that is shorter.
	pause := min(time.Second, s.cfg.Heartbeat/3)
	next := time.Now()
	for {
		var batch []*heartbeat
		select {
		case <-ctx.Done():
			return nil
		case b := <-s.heartbeats:
			batch = append(batch, b)
		}
		if !retry.Pause(ctx, time.Until(next)) {
			completeHeartbeats(batch, nil, ci.Errorf(ci.Unavailable, "this coordinator is stopping"))
			return nil
		}
		for more := true; more; {
			select {
			case b := <-s.heartbeats:
				batch = append(batch, b)
			default:
				more = false
			}
		}
		next = time.Now().Add(pause)
		known, err := s.processHeartbeats(ctx, batch)
		completeHeartbeats(batch, known, err)
	}
}

// processHeartbeats commits a batch if this node is the leader, and forwards it to the leader otherwise.
func (s *Service) processHeartbeats(ctx context.Context, batch []*heartbeat) (known []bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if term, isLeader := s.cfg.Members.InTerm(ctx); isLeader {
		return s.commitHeartbeats(term, batch)
	}
	return s.forwardHeartbeats(ctx, batch)
}

// commitHeartbeats handles a batch on the leader, in the term that ctx is bound to. It reports for each
// heartbeat whether its session is current.
func (s *Service) commitHeartbeats(ctx context.Context, batch []*heartbeat) (known []bool, err error) {
	v := s.cfg.Store.View()
	now := s.cfg.Now()
	known = make([]bool, len(batch))
	mark := func() {
		for i, b := range batch {
			if known[i] {
				s.liveness.mark(b.agent)
			}
		}
	}
	var ops []state.Op
	var items []state.ProgressItem
	var seen []state.AgentSeen
	for i, b := range batch {
		a, err := checkSession(v, b.agent, b.req.GetIncarnation())
		if err != nil {
			continue // reported as unknown, once leadership is confirmed
		}
		known[i] = true
		items = append(items, s.newProgress(v, a, b.req.GetAttempts(), now)...)
		if op := selfReport(a, b.req); op != nil {
			ops = append(ops, op)
		}
		if has := wire.CapabilitiesFrom(b.req.GetCapabilities()); len(has) > 0 && !slices.Equal(has, a.Capabilities) {
			ops = append(ops, &state.SetCapabilities{ID: a.ID, Incarnation: a.Incarnation, Capabilities: has})
		}
		switch {
		case a.State == ci.AgentSilent:
			ops = append(ops, &state.AgentHeard{ID: a.ID})
		case s.checkpointDue(a, now):
			seen = append(seen, state.AgentSeen{ID: a.ID, Wall: time.Now().UTC().Round(0)})
		}
	}
	// These agents are alive, even if this node has lost its quorum.
	mark()
	for part := range slices.Chunk(seen, seenItems) {
		ops = append(ops, &state.CheckpointAgents{Seen: part})
	}
	for part := range slices.Chunk(items, progressItems) {
		ops = append(ops, &state.Progress{Items: part})
	}
	if err := s.confirm(ctx, ops); err != nil {
		return nil, err
	}
	mark()
	return known, nil
}

// selfReport returns the op that records what a heartbeat says about the agent itself, or nil if nothing has changed.
func selfReport(a *ci.Agent, req *pb.HeartbeatRequest) *state.AgentRefuses {
	why := ci.Cut(req.GetRefuses(), state.MaxRefusal)
	if why == a.Refuses && req.GetStopping() == a.Stopping {
		return nil
	}
	return &state.AgentRefuses{
		ID: a.ID, Incarnation: a.Incarnation, Why: why,
		Failing: strings.HasPrefix(why, ci.UnhealthyPrefix), Stopping: req.GetStopping(),
	}
}

// confirm returns nil if a quorum confirmed the leader after the batch arrived. Committing the ops proves
// that; without ops, it calls Verify.
//
// As a result, an acknowledged agent is never marked silent in the state, and its Seen time is at most one
// checkpoint old. The next leader relies on this, because it starts without any heartbeats.
func (s *Service) confirm(ctx context.Context, ops []state.Op) error {
	if len(ops) == 0 {
		return s.cfg.Verify(ctx)
	}
	for _, err := range s.proposeAll(ctx, ops) {
		if err != nil && ci.KindOf(err) != ci.NotFound { // removed meanwhile
			return err
		}
	}
	return nil
}

func completeHeartbeats(batch []*heartbeat, known []bool, err error) {
	for i, b := range batch {
		got := heartbeatResult{err: err}
		if err == nil {
			got.known = known[i]
		}
		b.done <- got
	}
}
