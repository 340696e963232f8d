package session

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/internal/base/detach"
	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
	"github.com/slipway-ci/slipway/shared/logpath"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// maxMessage bounds what a coordinator may send at once, in bytes.
const maxMessage = 64 << 20

// line is one connection to one coordinator.
type line struct {
	addr        string
	incarnation uint64
	client      slipwayv1connect.AgentServiceClient
	credentials slipwayv1connect.CredentialServiceClient
	uploads     slipwayv1connect.StepUploadServiceClient
	instances   slipwayv1connect.InstanceServiceClient
	store       slipwayv1connect.StoreCredentialServiceClient
	http        *http.Client // for requests that are not RPCs
	calls       batcher
	tails       *lifecycle.Tasks
	close       func()
	broken      chan error // capacity 1: a call found that the session is over
}

// dial makes a line; nothing is sent yet.
func (s *Session) dial(addr string) *line {
	t := &http.Transport{
		DialContext:         s.connect,
		TLSClientConfig:     s.cfg.TLS(),
		ForceAttemptHTTP2:   true,
		TLSHandshakeTimeout: dialTimeout,
		IdleConnTimeout:     time.Minute,
		MaxConnsPerHost:     1, // concurrent first calls share one handshake
		// A coordinator that has vanished without a word is noticed by this.
		HTTP2: &http.HTTP2Config{SendPingTimeout: 3 * time.Second, PingTimeout: 3 * time.Second},
	}
	client := &http.Client{Transport: t}
	options := connect.WithClientOptions(connect.WithInterceptors(wire.ClientErrors()), connect.WithReadMaxBytes(maxMessage))
	l := &line{
		addr:        addr,
		client:      slipwayv1connect.NewAgentServiceClient(client, "https://"+addr, options),
		uploads:     slipwayv1connect.NewStepUploadServiceClient(client, "https://"+addr, options),
		credentials: slipwayv1connect.NewCredentialServiceClient(client, "https://"+addr, options),
		instances:   slipwayv1connect.NewInstanceServiceClient(client, "https://"+addr, options),
		store:       slipwayv1connect.NewStoreCredentialServiceClient(client, "https://"+addr, options),
		http:        client,
		close:       t.CloseIdleConnections,
		broken:      make(chan error, 1),
	}
	l.calls.single, l.calls.combined = l.client, slipwayv1connect.NewAgentBatchServiceClient(client, "https://"+addr, options)
	return l
}

// connect makes a connection, or gives up soon: the kernel goes on for two minutes
// where a cut line swallows everything, and others may be reached meanwhile.
func (s *Session) connect(ctx context.Context, network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if s.cfg.Dial != nil {
		return s.cfg.Dial(ctx, network, addr)
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}

// runTails is l.tails.Run, but does not wait long for the tasks to end. One that is blocked on
// a hung disk would keep the agent from connecting again.
func (l *line) runTails(ctx context.Context) error {
	done := make(chan error, 1)
	detach.Go(func() { done <- l.tails.Run(ctx) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(beatTimeout):
		return nil
	}
}

// watch fails when a call on the line has found its session over.
func (l *line) watch(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case err := <-l.broken:
		return err
	}
}

// checked gives an error of a call the meaning that it has for an attempt: a
// session that is over says nothing of the attempt, and the next one asks again.
func (l *line) checked(err error) error {
	if !sessionOver(err) {
		return err
	}
	select {
	case l.broken <- err:
	default: // it is known
	}
	return ci.Errorf(ci.Unavailable, "the session does not stand: %w", err)
}

// listen takes assignments until the stream ends.
func (s *Session) listen(ctx context.Context, l *line) error {
	seen, keys := s.cfg.Work.Seen(), uint64(math.MaxUint64)
	if s.cfg.Keys != nil {
		keys = s.cfg.Keys()
	}
	stream, err := l.client.Assignments(ctx, &pb.AssignmentsRequest{
		Incarnation: l.incarnation, Seen: &pb.SetIndex{Epoch: seen.Epoch, Applied: seen.Applied}, Keys: keys,
	})
	if err != nil {
		return err
	}
	defer func() { _ = stream.Close() }()
	for stream.Receive() {
		s.take(l, stream.Msg())
	}
	if err := stream.Err(); err != nil {
		return err
	}
	return ci.Errorf(ci.Unavailable, "coordinator %s has ended the stream", l.addr)
}

func (s *Session) take(l *line, m *pb.AssignmentsResponse) {
	var assigned []wire.Assignment
	whole := m.GetFull()
	for _, a := range m.GetAssignments() {
		got, err := wire.AssignmentFrom(a)
		if err != nil {
			// Not accepted, it goes to another agent. It may run here already, though, and
			// what a full set does not name is stopped.
			s.cfg.Log.Error("an assignment cannot be read", "error", err)
			whole = false
			continue
		}
		assigned = append(assigned, *got)
	}
	var removed []ci.AttemptID
	for _, id := range m.GetRemoved() {
		removed = append(removed, ci.AttemptID(id))
	}
	if mark := m.GetStore(); mark != "" && s.cfg.Store != nil {
		s.cfg.Store(mark)
	}
	if m.GetFull() || len(assigned)+len(removed) > 0 {
		s.cfg.Work.Set(index(m.GetIndex()), whole, assigned, removed)
	}
	for _, o := range m.GetTails() {
		l.tails.Go("tail", func(ctx context.Context) { s.tail(ctx, l, o) })
	}
	for _, o := range m.GetOrders() {
		l.tails.Go("order", func(ctx context.Context) { s.order(ctx, l, o) })
	}
}

// tail answers one request for live records.
func (s *Session) tail(ctx context.Context, l *line, o *pb.TailOrder) {
	wait := time.Duration(o.GetWaitSeconds() * float64(time.Second))
	records, next, end, err := s.cfg.Tail.Tail(ctx, ci.AttemptID(o.GetAttempt()), o.GetFrom(), int(o.GetLimit()), wait)
	answer := &pb.TailRequest{Id: o.GetId(), Attempt: o.GetAttempt(), Records: messages(records), Next: next, End: end}
	if err != nil {
		answer.Problem = err.Error()
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := l.client.Tail(ctx, answer); err != nil {
		s.cfg.Log.Debug("nobody took live log records", "attempt", o.GetAttempt(), "error", err)
	}
}

func messages(records []logpath.Record) []*pb.LogRecord {
	out := make([]*pb.LogRecord, 0, len(records))
	for _, r := range records {
		out = append(out, &pb.LogRecord{At: timestamppb.New(r.Time), Stream: r.Stream.String(), Data: r.Data, Partial: r.Partial})
	}
	return out
}

// beat sends heartbeats until too many of them fail.
func (s *Session) beat(ctx context.Context, l *line) error {
	misses, connected := 0, false
	for {
		sent := s.cfg.Boottime()
		err := s.beatOnce(ctx, l)
		switch {
		case ctx.Err() != nil:
			return nil
		case sessionOver(err):
			return err
		case err != nil:
			if misses++; misses == maxMisses {
				return fmt.Errorf("coordinator %s acknowledges no heartbeat: %w", l.addr, err)
			}
		default:
			if !connected { // a resumed session sends nothing before its first heartbeat
				s.cfg.Log.Info("connected to a coordinator", "coordinator", l.addr, "session", l.incarnation)
			}
			misses, connected = 0, true
			s.mu.Lock()
			s.lastAck, s.leaseEnd = sent, sent+s.selfFence
			s.mu.Unlock()
			s.cfg.Work.Acked(sent)
		}
		s.mu.Lock()
		every := s.heartbeat
		s.mu.Unlock()
		// Agents that were cut off together must not come back in step.
		timer := time.NewTimer(time.Duration(float64(every) * (0.8 + 0.4*rand.Float64())))
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-s.cfg.News:
			select { // a burst is told at once
			case <-time.After(newsPause):
			case <-ctx.Done():
			}
		}
		timer.Stop()
	}
}

func (s *Session) heartbeatRequest(l *line) *pb.HeartbeatRequest {
	req := &pb.HeartbeatRequest{Incarnation: l.incarnation, Capabilities: wire.CapabilityNames(s.capabilities())}
	for _, p := range s.cfg.Work.Progress() {
		req.Attempts = append(req.Attempts, wire.ProgressMessage(&p))
	}
	if s.cfg.DiskFree != nil {
		req.DiskFree = s.cfg.DiskFree()
	}
	if s.cfg.Refuses != nil {
		req.Refuses = s.cfg.Refuses()
	}
	return req
}

func (s *Session) beatOnce(ctx context.Context, l *line) error {
	ctx, cancel := context.WithTimeout(ctx, beatTimeout)
	defer cancel()
	resp, err := l.client.Heartbeat(ctx, s.heartbeatRequest(l))
	if err != nil {
		return err
	}
	if !resp.GetKnown() {
		return ci.FieldErrorf(ci.Conflict, fieldKnown, "coordinator %s does not know the session of this agent", l.addr)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reconnectWindow = seconds(resp.GetReconnectWindowSeconds())
	return nil
}

// Accept commits that this agent takes the attempt. It waits for a coordinator.
func (s *Session) Accept(ctx context.Context, attempt ci.AttemptID, fence uint64) (run bool, want ci.Want, err error) {
	l, err := s.wait(ctx)
	if err != nil {
		return false, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	req := &pb.AcceptRequest{Incarnation: l.incarnation, Attempt: string(attempt), Fence: fence}
	res, err := l.calls.do(ctx, &pb.AgentCall{Request: &pb.AgentCall_Accept{Accept: req}})
	if err != nil {
		return false, 0, l.checked(err)
	}
	resp := res.GetAccept()
	want, ok := ci.ParseWant(resp.GetWant())
	if !ok && resp.GetRun() {
		return false, 0, ci.Errorf(ci.Internal, "coordinator %s wants %q of attempt %s, which this agent does not know", l.addr, resp.GetWant(), attempt)
	}
	return resp.GetRun(), want, nil
}

// Report commits news of an attempt. It waits for a coordinator. Accepted false
// means that another result stands.
func (s *Session) Report(ctx context.Context, r wire.Report) (accepted bool, err error) {
	l, err := s.wait(ctx)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	res, err := l.calls.do(ctx, &pb.AgentCall{Request: &pb.AgentCall_Report{Report: wire.ReportMessage(l.incarnation, &r)}})
	if err != nil {
		return false, l.checked(err)
	}
	return res.GetReport().GetAccepted(), nil
}

func newPauses() retry.Backoff { return retry.Spread(50*time.Millisecond, maxPause) }
