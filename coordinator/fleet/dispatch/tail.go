package dispatch

import (
	"context"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// tailGrace is the time that an agent has to respond, in addition to the request's wait.
const tailGrace = 5 * time.Second

// tailTable holds the requests for live log records that await an agent's response.
type tailTable struct {
	mu      sync.Mutex
	pending map[string]*pendingTail
}

type pendingTail struct {
	stream   *stream
	response chan *pb.TailRequest // buffered; receives nil if the agent disconnects
}

func newTailTable() *tailTable { return &tailTable{pending: map[string]*pendingTail{}} }

// Tail reads up to limit log records of a running attempt from its agent, starting at record number from. It
// waits up to wait for the first record. It returns the records, the next record number, and whether the log
// has ended.
//
// The error is ci.Unavailable if the agent is not connected to any member, does not respond in time, or no
// longer has the records. In the last case, the returned number is the first record that it has.
func (s *Service) Tail(ctx context.Context, attempt ci.AttemptID, from int64, limit int, wait time.Duration) ([]logpath.Record, int64, bool, error) {
	o := &pb.TailOrder{Attempt: string(attempt), From: from, Limit: int32(limit), WaitSeconds: wait.Seconds()}
	m, err := s.routeTail(ctx, o)
	if err != nil {
		return nil, 0, false, err
	}
	if m.GetProblem() != "" {
		return nil, m.GetNext(), false, ci.Errorf(ci.Unavailable, "the agent cannot read the log of attempt %s: %s", attempt, m.GetProblem())
	}
	return records(m.GetRecords()), m.GetNext(), m.GetEnd(), nil
}

// tailLocal sends a tail request on a local stream and waits for the response.
func (s *Service) tailLocal(ctx context.Context, st *stream, o *pb.TailOrder) (*pb.TailRequest, error) {
	name, p := s.tails.add(st)
	defer s.tails.remove(name)
	o.Id = name
	st.queueTail(o)
	timeout := time.NewTimer(seconds(o.GetWaitSeconds()) + tailGrace)
	defer timeout.Stop()
	select {
	case <-ctx.Done():
		return nil, ci.Errorf(ci.Canceled, "stopped waiting for the log of attempt %s: %w", o.GetAttempt(), ctx.Err())
	case <-st.done:
	case <-timeout.C:
		return nil, ci.Errorf(ci.Unavailable, "the agent of attempt %s does not answer", o.GetAttempt())
	case m := <-p.response:
		if m != nil {
			return m, nil
		}
	}
	return nil, ci.Errorf(ci.Unavailable, "the agent of attempt %s disconnected", o.GetAttempt())
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// agentService implements AgentService. It is a separate type because Service.Tail, for readers, has the same
// name as the RPC.
type agentService struct{ *Service }

// Tail receives log records from an agent. It drops them if the request is no longer pending.
func (t agentService) Tail(ctx context.Context, req *pb.TailRequest) (*pb.TailResponse, error) {
	identity, err := t.caller(ctx)
	if err != nil {
		return nil, err
	}
	if p := t.tails.find(req.GetId()); p != nil && p.stream.agent == identity {
		select {
		case p.response <- req:
		default: // answered already
		}
	}
	return &pb.TailResponse{}, nil
}

func (t *tailTable) add(st *stream) (string, *pendingTail) {
	t.mu.Lock()
	defer t.mu.Unlock()
	name, p := id.New(), &pendingTail{stream: st, response: make(chan *pb.TailRequest, 1)}
	t.pending[name] = p
	return name, p
}

func (t *tailTable) find(name string) *pendingTail {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pending[name]
}

func (t *tailTable) remove(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.pending, name)
}

// drop fails the pending requests of a stream that has ended.
func (t *tailTable) drop(st *stream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.pending {
		if p.stream == st {
			select {
			case p.response <- nil:
			default:
			}
		}
	}
}

var streams = map[string]logpath.Stream{
	logpath.Stdout.String(): logpath.Stdout,
	logpath.Stderr.String(): logpath.Stderr,
	logpath.System.String(): logpath.System,
}

func records(in []*pb.LogRecord) []logpath.Record {
	out := make([]logpath.Record, 0, len(in))
	for _, m := range in {
		r := logpath.Record{Stream: streams[m.GetStream()], Data: m.GetData(), Partial: m.GetPartial()}
		if m.GetAt() != nil {
			r.Time = m.GetAt().AsTime()
		}
		out = append(out, r)
	}
	return out
}
