package api

import (
	"context"
	"errors"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	defaultEvents = 500
	maxEvents     = 5000
	// streamEvents is the maximum number of events in one stream message. A stream buffers no more, because it reads
	// the state by cursor.
	streamEvents = 500

	minKeepAlive, defaultKeepAlive, maxKeepAlive = time.Second, 10 * time.Second, 30 * time.Second

	// leaderlessTimeout is how long a member without a leader keeps its streams open. By then, another member may
	// have newer events.
	leaderlessTimeout = 5 * time.Second
	// perStream is how much each open stream adds to the delay between a stream's messages. Without the delay, a
	// thousand streams would each wake many times a second.
	perStream = 50 * time.Microsecond
)

// ListEvents returns events after a cursor.
func (a *API) ListEvents(ctx context.Context, req *pb.ListEventsRequest) (*pb.ListEventsResponse, error) {
	limit, err := bounded(req.GetLimit(), defaultEvents, maxEvents)
	if err != nil {
		return nil, err
	}
	q, err := a.eventQuery(ctx, req)
	if err != nil {
		return nil, err
	}
	wait := seconds(req.GetWaitSeconds())
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for expired := wait <= 0; ; {
		woken := a.changes.ofEvents()
		events, more, err := a.page(ctx, q, limit)
		if err != nil {
			return nil, err
		}
		if len(events) > 0 || more || expired || a.changes.isStopped() {
			return &pb.ListEventsResponse{Events: events, Cursor: q.after.String(), More: more}, nil
		}
		select {
		case <-ctx.Done():
			return nil, ci.Errorf(ci.Canceled, "stopped waiting for events: %w", ctx.Err())
		case <-timer.C:
			expired = true
		case <-woken:
		}
	}
}

// WatchEvents streams events as they come.
func (a *API) WatchEvents(ctx context.Context, req *pb.WatchEventsRequest, stream *connect.ServerStream[pb.WatchEventsResponse]) error {
	if err := a.cfg.Ready(); err != nil {
		return err
	}
	q, err := a.eventQuery(ctx, req)
	if err != nil {
		return err
	}
	open, done := a.changes.whileOpen(ctx)
	defer done()
	leave := a.changes.enter()
	defer leave()
	s := eventStream{API: a, q: q, stream: stream, open: open, keepAlive: keepAlive(req.GetKeepAliveSeconds()), led: time.Now()}
	return s.run(ctx)
}

func keepAlive(s float64) time.Duration {
	if s == 0 {
		return defaultKeepAlive
	}
	return time.Duration(min(max(s, minKeepAlive.Seconds()), maxKeepAlive.Seconds()) * float64(time.Second))
}

// eventStream is one watching client. It keeps no queue: what it has not sent
// yet is in the state.
type eventStream struct {
	*API
	q         *eventQuery
	stream    *connect.ServerStream[pb.WatchEventsResponse]
	open      context.Context // ends with the client, or with the server
	keepAlive time.Duration
	led       time.Time // when there was last a leader
}

func (s *eventStream) run(ctx context.Context) error {
	silent := time.NewTimer(0) // send the first message immediately, to report the cursor
	defer silent.Stop()
	for due := false; ; {
		woken := s.changes.ofEvents()
		events, more, err := s.page(ctx, s.q, streamEvents)
		if err != nil {
			return err
		}
		if len(events) > 0 || due || more { // a long search reports its progress
			if err := s.send(ctx, events); err != nil {
				return err
			}
			silent.Reset(s.keepAlive)
			due = false
		}
		if more {
			continue
		}
		if err := s.checkLeader(); err != nil {
			return err
		}
		select {
		case <-s.open.Done():
			return s.ended(ctx)
		case <-silent.C:
			due = true
		case <-woken:
			if err := s.pause(ctx); err != nil {
				return err
			}
		}
	}
}

func (s *eventStream) send(ctx context.Context, events []*pb.Event) error {
	if err := extendDeadline(ctx, s.sendTimeout); err != nil {
		return err
	}
	if err := s.stream.Send(&pb.WatchEventsResponse{Events: events, Cursor: s.q.after.String()}); err != nil {
		return err
	}
	// HTTP/2 resets a stream at its write deadline even while it is idle, so cover the next keep-alive.
	return extendDeadline(ctx, s.keepAlive+s.sendTimeout)
}

// pause waits for more events to accumulate, in proportion to the number of streams.
func (s *eventStream) pause(ctx context.Context) error {
	d := time.Duration(s.changes.streams()) * perStream
	if d < time.Millisecond {
		return nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-s.open.Done():
		return s.ended(ctx)
	}
}

// checkLeader returns an error once the member has been without a leader for too long, so that the client fails over.
func (s *eventStream) checkLeader() error {
	err := s.cfg.Ready()
	if err == nil {
		s.led = time.Now()
	}
	if time.Since(s.led) < max(leaderlessTimeout, 2*s.keepAlive) {
		return nil
	}
	return err
}

func (s *eventStream) ended(ctx context.Context) error {
	if ctx.Err() != nil {
		return ci.Errorf(ci.Canceled, "stopped watching events: %w", ctx.Err())
	}
	return ci.Errorf(ci.Unavailable, "the server is stopping; resume from %s", s.q.after)
}

type writerKey struct{}

// withWriter lets handlers override the server's deadlines, which suit only short calls.
func withWriter(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := context.WithValue(r.Context(), writerKey{}, http.NewResponseController(w))
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// extendDeadline gives a stream's next write the timeout d, regardless of the call's age.
func extendDeadline(ctx context.Context, d time.Duration) error {
	// Clear the read deadline, or the server's read timeout would cancel the request's context.
	return setDeadlines(ctx, time.Time{}, time.Now().Add(d))
}

// setDeadlines sets a call's read and write deadlines. The zero time means none.
func setDeadlines(ctx context.Context, read, write time.Time) error {
	w, ok := ctx.Value(writerKey{}).(*http.ResponseController)
	if !ok {
		return ci.Errorf(ci.Internal, "the request has no response writer")
	}
	if err := errors.Join(w.SetReadDeadline(read), w.SetWriteDeadline(write)); err != nil {
		return ci.Errorf(ci.Internal, "cannot set the deadlines of a call: %w", err)
	}
	return nil
}
