package session

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// maxMessage is the maximum size of a message from a coordinator, in bytes.
const maxMessage = 64 << 20

// connection is a connection to one coordinator.
type connection struct {
	addr        string
	incarnation uint64
	client      slipwayv1connect.AgentServiceClient
	credentials slipwayv1connect.CredentialServiceClient
	uploads     slipwayv1connect.StepUploadServiceClient
	instances   slipwayv1connect.InstanceServiceClient
	store       slipwayv1connect.StoreCredentialServiceClient
	http        *http.Client // for requests that are not RPCs
	calls       batcher
	openOrders  atomic.Int64 // received and not yet answered
	tasks       *lifecycle.Tasks
	close       func()
	broken      chan error // capacity 1; receives when a call finds the session invalid
}

// newConnection creates the clients for a coordinator. The first call dials it.
func (s *Session) newConnection(addr string) *connection {
	t := httptransport.New(&http.Transport{
		DialContext:         s.dial,
		TLSClientConfig:     s.cfg.TLS(),
		ForceAttemptHTTP2:   true,
		TLSHandshakeTimeout: dialTimeout,
		IdleConnTimeout:     time.Minute,
		MaxConnsPerHost:     1, // concurrent first calls share one handshake
		// Pings detect a coordinator that disappears without closing the connection.
		HTTP2: &http.HTTP2Config{SendPingTimeout: 3 * time.Second, PingTimeout: 3 * time.Second},
	})
	client := &http.Client{Transport: t}
	options := connect.WithClientOptions(connect.WithInterceptors(wire.ClientErrors()), connect.WithReadMaxBytes(maxMessage))
	conn := &connection{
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
	conn.calls.single, conn.calls.combined = conn.client, slipwayv1connect.NewAgentBatchServiceClient(client, "https://"+addr, options)
	return conn
}

// dial opens a network connection within dialTimeout. If packets are dropped, the kernel would retry for two
// minutes, while other coordinators may be reachable.
func (s *Session) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if s.cfg.Dial != nil {
		return s.cfg.Dial(ctx, network, addr)
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}

// runTasks calls conn.tasks.Run, but waits only briefly for the tasks to stop. A task blocked on a hung disk
// would otherwise prevent reconnection.
func (conn *connection) runTasks(ctx context.Context) error {
	done := make(chan error, 1)
	lifecycle.Detach(func() { done <- conn.tasks.Run(ctx) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(heartbeatTimeout):
		return nil
	}
}

// watch returns an error once a call on the connection finds the session invalid.
func (conn *connection) watch(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case err := <-conn.broken:
		return err
	}
}

// checkError closes the connection if err means that the session is invalid, and converts err to
// ci.Unavailable. Such an error says nothing about the attempt, so the caller should retry in the next
// session. Other errors are returned unchanged.
func (conn *connection) checkError(err error) error {
	if !isSessionInvalid(err) {
		return err
	}
	select {
	case conn.broken <- err:
	default: // already signaled
	}
	return ci.Errorf(ci.Unavailable, "the session is not established: %w", err)
}

// receiveAssignments handles the assignment stream until it ends.
func (s *Session) receiveAssignments(ctx context.Context, conn *connection) error {
	seen, keys := s.cfg.Work.Seen(), uint64(math.MaxUint64)
	if s.cfg.Keys != nil {
		keys = s.cfg.Keys()
	}
	stream, err := conn.client.Assignments(ctx, &pb.AssignmentsRequest{
		Incarnation: conn.incarnation, Seen: &pb.SetIndex{Epoch: seen.Epoch, Applied: seen.Applied}, Keys: keys,
	})
	if err != nil {
		return err
	}
	defer func() { _ = stream.Close() }()
	for stream.Receive() {
		s.handleAssignments(conn, stream.Msg())
	}
	if err := stream.Err(); err != nil {
		return err
	}
	return ci.Errorf(ci.Unavailable, "coordinator %s has ended the stream", conn.addr)
}

func (s *Session) handleAssignments(conn *connection, m *pb.AssignmentsResponse) {
	var assigned []wire.Assignment
	full := m.GetFull()
	for _, a := range m.GetAssignments() {
		got, err := wire.AssignmentFrom(a)
		if err != nil {
			// An attempt that is not accepted gets reassigned. It may already be running here, though, so
			// treat the set as a delta: a full set stops every attempt that it omits.
			s.cfg.Log.Error("an assignment cannot be read", "error", err)
			full = false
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
		s.cfg.Work.Set(index(m.GetIndex()), full, assigned, removed)
	}
	for _, o := range m.GetTails() {
		conn.tasks.Go("tail", func(ctx context.Context) { s.tail(ctx, conn, o) })
	}
	for _, o := range m.GetOrders() {
		conn.openOrders.Add(1)
		conn.tasks.Go("order", func(ctx context.Context) {
			defer conn.openOrders.Add(-1)
			s.handleOrder(ctx, conn, o)
		})
	}
}

// tail answers one request for live records.
func (s *Session) tail(ctx context.Context, conn *connection, o *pb.TailOrder) {
	wait := time.Duration(o.GetWaitSeconds() * float64(time.Second))
	records, next, end, err := s.cfg.Tail.Tail(ctx, ci.AttemptID(o.GetAttempt()), o.GetFrom(), int(o.GetLimit()), wait)
	answer := &pb.TailRequest{Id: o.GetId(), Attempt: o.GetAttempt(), Records: recordMessages(records), Next: next, End: end}
	if err != nil {
		answer.Problem = err.Error()
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := conn.client.Tail(ctx, answer); err != nil {
		s.cfg.Log.Debug("cannot deliver live log records", "attempt", o.GetAttempt(), "error", err)
	}
}

func recordMessages(records []logpath.Record) []*pb.LogRecord {
	out := make([]*pb.LogRecord, 0, len(records))
	for _, r := range records {
		out = append(out, &pb.LogRecord{At: timestamppb.New(r.Time), Stream: r.Stream.String(), Data: r.Data, Partial: r.Partial})
	}
	return out
}

// runHeartbeats sends heartbeats until the session is invalid or maxMisses fail in a row.
func (s *Session) runHeartbeats(ctx context.Context, conn *connection) error {
	misses, connected := 0, false
	for {
		sent := s.cfg.Boottime()
		err := s.sendHeartbeat(ctx, conn)
		switch {
		case ctx.Err() != nil:
			return nil
		case isSessionInvalid(err):
			return err
		case err != nil:
			if misses++; misses == maxMisses {
				return fmt.Errorf("coordinator %s does not acknowledge heartbeats: %w", conn.addr, err)
			}
		default:
			if !connected { // a resumed session sends nothing before its first heartbeat
				s.cfg.Log.Info("connected to a coordinator", "coordinator", conn.addr, "session", conn.incarnation)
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
		// Jitter keeps agents that reconnected together from sending in lockstep.
		timer := time.NewTimer(time.Duration(float64(every) * (0.8 + 0.4*rand.Float64())))
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-s.cfg.News:
			select { // coalesce a burst of changes
			case <-time.After(heartbeatDebounce):
			case <-ctx.Done():
			}
		}
		timer.Stop()
	}
}

func (s *Session) heartbeatRequest(conn *connection) *pb.HeartbeatRequest {
	req := &pb.HeartbeatRequest{Incarnation: conn.incarnation, Capabilities: wire.CapabilityNames(s.capabilities())}
	for _, p := range s.cfg.Work.Progress() {
		req.Attempts = append(req.Attempts, wire.ProgressMessage(&p))
	}
	if s.cfg.DiskFree != nil {
		req.DiskFree = s.cfg.DiskFree()
	}
	if s.cfg.Refuses != nil {
		req.Refuses = s.cfg.Refuses()
	}
	req.SentAt = timestamppb.Now()
	return req
}

func (s *Session) sendHeartbeat(ctx context.Context, conn *connection) error {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	resp, err := conn.client.Heartbeat(ctx, s.heartbeatRequest(conn))
	if err != nil {
		return err
	}
	if !resp.GetKnown() {
		return ci.FieldErrorf(ci.Conflict, fieldKnown, "coordinator %s does not know the session of this agent", conn.addr)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reconnectWindow = seconds(resp.GetReconnectWindowSeconds())
	return nil
}

// Accept records at the coordinator that this agent accepts the attempt. It waits for a connection.
func (s *Session) Accept(ctx context.Context, attempt ci.AttemptID, fence uint64) (run bool, want ci.Want, err error) {
	conn, err := s.awaitConnection(ctx)
	if err != nil {
		return false, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	req := &pb.AcceptRequest{Incarnation: conn.incarnation, Attempt: string(attempt), Fence: fence}
	res, err := conn.calls.do(ctx, &pb.AgentCall{Request: &pb.AgentCall_Accept{Accept: req}})
	if err != nil {
		return false, 0, conn.checkError(err)
	}
	resp := res.GetAccept()
	want, ok := ci.ParseWant(resp.GetWant())
	if !ok && resp.GetRun() {
		return false, 0, ci.Errorf(ci.Internal, "coordinator %s requested the state %q for attempt %s, which this agent does not support", conn.addr, resp.GetWant(), attempt)
	}
	return resp.GetRun(), want, nil
}

// Report commits an attempt's status report. It waits for a connection. accepted is false if a different
// result has already been recorded.
func (s *Session) Report(ctx context.Context, r wire.Report) (accepted bool, err error) {
	conn, err := s.awaitConnection(ctx)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	res, err := conn.calls.do(ctx, &pb.AgentCall{Request: &pb.AgentCall_Report{Report: wire.ReportMessage(conn.incarnation, &r)}})
	if err != nil {
		return false, conn.checkError(err)
	}
	return res.GetReport().GetAccepted(), nil
}

func newBackoff() retry.Backoff { return retry.Spread(50*time.Millisecond, maxPause) }
