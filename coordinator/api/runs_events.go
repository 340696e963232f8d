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
	// streamEvents is how many events one message of a stream has at most. A
	// stream holds no more than that: it reads the state by its cursor.
	streamEvents = 500

	minKeepAlive, defaultKeepAlive, maxKeepAlive = time.Second, 10 * time.Second, 30 * time.Second

	// cutOff is how long a member without a leader goes on with its streams: what
	// it has is old by then, and another may have newer.
	cutOff = 5 * time.Second
	// perStream is what each stream adds to the pause between two messages of one:
	// an entry would else wake a thousand of them, many times a second.
	perStream = 50 * time.Microsecond
)

// ListEvents returns events behind a cursor.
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
	late := time.NewTimer(wait)
	defer late.Stop()
	for over := wait <= 0; ; {
		woken := a.changes.ofEvents()
		events, more, err := a.page(ctx, q, limit)
		if err != nil {
			return nil, err
		}
		if len(events) > 0 || more || over || a.changes.over() {
			return &pb.ListEventsResponse{Events: events, Cursor: q.after.String(), More: more}, nil
		}
		select {
		case <-ctx.Done():
			return nil, ci.Errorf(ci.Canceled, "stopped waiting for events: %w", ctx.Err())
		case <-late.C:
			over = true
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
	silent := time.NewTimer(0) // the first message comes at once and tells the cursor
	defer silent.Stop()
	for due := false; ; {
		woken := s.changes.ofEvents()
		events, more, err := s.page(ctx, s.q, streamEvents)
		if err != nil {
			return err
		}
		if len(events) > 0 || due || more { // a long search says how far it is
			if err := s.send(ctx, events); err != nil {
				return err
			}
			silent.Reset(s.keepAlive)
			due = false
		}
		if more {
			continue
		}
		if err := s.alone(); err != nil {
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
	if err := patiently(ctx, s.readerPatience); err != nil {
		return err
	}
	if err := s.stream.Send(&pb.WatchEventsResponse{Events: events, Cursor: s.q.after.String()}); err != nil {
		return err
	}
	// The trap: HTTP/2 ends a stream at its deadline, also where nothing is to be written.
	return patiently(ctx, s.keepAlive+s.readerPatience)
}

// pause lets more events come, the longer the more streams there are.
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

// alone ends the stream of a member that has had no leader for some time: its
// client goes to another.
func (s *eventStream) alone() error {
	err := s.cfg.Ready()
	if err == nil {
		s.led = time.Now()
	}
	if time.Since(s.led) < max(cutOff, 2*s.keepAlive) {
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

// withWriter lets streams set deadlines of their own: the server's are for calls
// that end.
func withWriter(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := context.WithValue(r.Context(), writerKey{}, http.NewResponseController(w))
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// patiently lets the next message take so long, however old the call is.
func patiently(ctx context.Context, d time.Duration) error {
	// Without the first one the server's read timeout would end the request's context.
	return deadlines(ctx, time.Time{}, time.Now().Add(d))
}

// deadlines sets until when a call may be read and answered; zero is for ever.
func deadlines(ctx context.Context, read, write time.Time) error {
	w, ok := ctx.Value(writerKey{}).(*http.ResponseController)
	if !ok {
		return ci.Errorf(ci.Internal, "the request has no response writer")
	}
	if err := errors.Join(w.SetReadDeadline(read), w.SetWriteDeadline(write)); err != nil {
		return ci.Errorf(ci.Internal, "cannot set the deadlines of a call: %w", err)
	}
	return nil
}
