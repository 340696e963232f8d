package dispatch

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// commitTimeout bounds how long one batch may hold up the next. An agent counts
// from when it sent, so a late yes is worth less than an early no.
const commitTimeout = 5 * time.Second

const (
	// progressItems bounds one op of news, and so its size in the log.
	progressItems = 80
	seenItems     = 1000
)

// beat is a heartbeat that waits for its batch.
type beat struct {
	agent ci.AgentID
	req   *pb.HeartbeatRequest
	done  chan verdict // buffered; nil when another member waits
}

// verdict is the answer to a heartbeat: known says that its session goes on.
type verdict struct {
	known bool
	err   error
}

// Heartbeat answers once a quorum has confirmed the leader: an agent that is
// acknowledged may count on not being declared lost meanwhile.
func (s *Service) Heartbeat(ctx context.Context, req *pb.HeartbeatRequest) (*pb.HeartbeatResponse, error) {
	a, _, err := s.session(ctx, req.GetIncarnation())
	if f := fieldOf(err); f == FieldIncarnation || f == FieldSession {
		return &pb.HeartbeatResponse{Known: false}, nil
	}
	if err != nil {
		return nil, err
	}
	window := s.reconnectWindow() // before the wait, during which a shutdown may close the streams
	b := &beat{agent: a.ID, req: req, done: make(chan verdict, 1)}
	select {
	case s.beats <- b:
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

// news keeps what the state does not know yet, so that an idle fleet writes
// nothing.
func (s *Service) news(v *state.View, a *ci.Agent, sent []*pb.AttemptProgress) []state.ProgressItem {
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
			s.cfg.Log.Warn("dropped odd progress", "agent", a.ID, "error", err)
			continue
		}
		p.Note, p.ImageDigest = ci.Cut(p.Note, maxNote), ci.Cut(p.ImageDigest, maxWord)
		ref, ok := refs[p.Attempt]
		if !ok {
			continue // over, or another's
		}
		_, at := find(v, ref)
		if at.Fence != p.Fence || at.State < ci.AttemptAccepted || same(at, p) {
			continue
		}
		out = append(out, state.ProgressItem{
			Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt,
			Fence: p.Fence, Agent: a.ID, Incarnation: a.Incarnation,
			State: p.State, StartedAt: p.StartedAt, Progress: p.Progress, Note: p.Note, ImageDigest: p.ImageDigest,
			Usage: p.Usage,
		})
	}
	return out
}

// same mirrors what the state makes of progress: it only ever grows.
func same(at *ci.Attempt, p *wire.Progress) bool {
	return at.State >= p.State && at.Progress >= p.Progress &&
		(p.Note == "" || at.Note == p.Note) &&
		(p.ImageDigest == "" || at.ImageDigest != "") &&
		at.Usage.Max(p.Usage) == at.Usage &&
		(p.StartedAt.IsZero() || !at.StartedAt.IsZero())
}

// answerBeats takes heartbeats in batches, one after the other:
//
//	first arrives -> (pause since the last batch over?) -> all that wait -> commit or verify -> answer
func (s *Service) answerBeats(ctx context.Context) error {
	// Once a second at most, or a third of the heartbeat where that is shorter.
	pause := min(time.Second, s.cfg.Heartbeat/3)
	next := time.Now()
	for {
		var batch []*beat
		select {
		case <-ctx.Done():
			return nil
		case b := <-s.beats:
			batch = append(batch, b)
		}
		if !retry.Pause(ctx, time.Until(next)) {
			answer(batch, nil, ci.Errorf(ci.Unavailable, "this coordinator is stopping"))
			return nil
		}
		for more := true; more; {
			select {
			case b := <-s.beats:
				batch = append(batch, b)
			default:
				more = false
			}
		}
		next = time.Now().Add(pause)
		known, err := s.judgeBeats(ctx, batch)
		answer(batch, known, err)
	}
}

// judgeBeats has the leader answer a batch: this node, or the one that leads.
func (s *Service) judgeBeats(ctx context.Context, batch []*beat) (known []bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if term, leads := s.cfg.Members.InTerm(ctx); leads {
		return s.beatsHere(term, batch)
	}
	return s.beatsThere(ctx, batch)
}

// beatsHere answers a batch as the leader, in the term that ctx is bound to.
func (s *Service) beatsHere(ctx context.Context, batch []*beat) (known []bool, err error) {
	v := s.cfg.Store.View()
	known = make([]bool, len(batch))
	mark := func() {
		for i, b := range batch {
			if known[i] {
				s.heard.mark(b.agent)
			}
		}
	}
	var ops []state.Op
	var items []state.ProgressItem
	var seen []state.AgentSeen
	for i, b := range batch {
		a, err := current(v, b.agent, b.req.GetIncarnation())
		if err != nil {
			continue // the answer says it, once it is sure who leads
		}
		known[i] = true
		items = append(items, s.news(v, a, b.req.GetAttempts())...)
		if op := selfReport(a, b.req); op != nil {
			ops = append(ops, op)
		}
		if has := wire.CapabilitiesFrom(b.req.GetCapabilities()); v.Level() >= state.CapabilityLevel && len(has) > 0 && !slices.Equal(has, a.Capabilities) {
			ops = append(ops, &state.SetCapabilities{ID: a.ID, Incarnation: a.Incarnation, Capabilities: has})
		}
		switch {
		case a.State == ci.AgentSilent:
			ops = append(ops, &state.AgentHeard{ID: a.ID})
		case s.cfg.Now().Sub(a.Seen) >= s.cfg.Checkpoint:
			seen = append(seen, state.AgentSeen{ID: a.ID, Wall: time.Now().UTC().Round(0)})
		}
	}
	// They live, whether or not a quorum stands behind this node.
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

// confirm returns nil when a quorum stood behind the leader after the batch had
// arrived: a committed entry proves that as well as asking does.
//
// What the state says of an acknowledged agent is thereby never older than a
// checkpoint, and never that it is silent: the next leader, who has heard nobody,
// counts from there.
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

func answer(batch []*beat, known []bool, err error) {
	for i, b := range batch {
		got := verdict{err: err}
		if err == nil {
			got.known = known[i]
		}
		b.done <- got
	}
}
