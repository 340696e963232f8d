package client

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/internal/base/retry"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	keepAlive = 2 * time.Second
	// silence is how long a stream may say nothing before it counts as dead.
	silence = 7 * time.Second
	// streamFirstPause is shorter than that of calls: whoever watches waits for it.
	streamFirstPause = 50 * time.Millisecond
)

// EventsOptions say which events are wanted, and from where on.
type EventsOptions struct {
	From   string   // cursor to go on behind; empty is now, "0" before the oldest that is kept
	Run    string   // only of this run: id, or a unique beginning or end of it
	Tenant string   // only of this tenant
	Kinds  []string // only these: a kind like run.finished, or a noun like run
	// Service and Environment select the events of hosted services.
	Service, Environment string
	// At, unless nil, is called with the cursor to go on from behind each message,
	// also where it held no event: keep it to resume after a restart.
	At func(cursor string) error
	// Away, unless nil, is told each time that the stream broke and no member could
	// be reached at once.
	Away func(error)
}

// GoneError says that the events behind a cursor are not kept any more. Begin
// again with From "0" or "", and read anew what is followed.
type GoneError struct {
	Cursor string
	err    error
}

// Error says which is the oldest that is kept.
func (e *GoneError) Error() string { return e.err.Error() }

// Unwrap returns the server's error.
func (e *GoneError) Unwrap() error { return e.err }

// Events calls emit with each event, in order, none missed and none repeated,
// until ctx ends or emit returns an error, which it then returns. It goes on
// behind the last event when its member is lost, for as long as ctx lasts.
func (c *Client) Events(ctx context.Context, opt EventsOptions, emit func(*Event) error) error {
	c.learn(ctx)
	delays := retry.Backoff{Initial: streamFirstPause, Max: lastPause, Jitter: jitter}
	tried, told := 0, false
	for {
		server := c.members.pick()
		heard, err := c.stream(context.WithValue(ctx, memberKey{}, server), &opt, emit)
		var mine *callbackError
		switch {
		case errors.As(err, &mine):
			return mine.err
		case ctx.Err() != nil:
			return ctx.Err()
		case connect.CodeOf(err) == connect.CodeOutOfRange:
			return &GoneError{Cursor: opt.From, err: fromServer(c.cfg.Origin, server, err)}
		}
		if wait := wire.RetryAfter(err); wait > 0 {
			if !retry.Pause(ctx, retry.Jitter(wait, jitter)) {
				return ctx.Err()
			}
			continue
		}
		ours := fromServer(c.cfg.Origin, server, err)
		if !passing(err, ours) {
			return ours
		}
		c.members.fail(server)
		if heard {
			delays.Reset()
			tried, told = 0, false
		}
		if tried++; tried%len(c.members.list()) != 0 {
			continue
		}
		if opt.Away != nil && !told {
			opt.Away(ours)
			told = true
		}
		if !retry.Pause(ctx, delays.Next()) {
			return ctx.Err()
		}
	}
}

// passing reports whether another try may go better.
func passing(err, ours error) bool {
	switch ci.KindOf(ours) {
	case ci.Unavailable, ci.Canceled: // Canceled by silence, not by the caller
		return true
	default:
		// A stream whose connection breaks ends in many ways; what a server said is
		// meant.
		return !connect.IsWireError(err) && ci.KindOf(ours) == ci.Internal
	}
}

// callbackError is the caller's own error.
type callbackError struct{ err error }

func (e *callbackError) Error() string { return e.err.Error() }

// stream is one stream of events; opt.From moves on with it. heard reports
// whether anything came.
func (c *Client) stream(ctx context.Context, opt *EventsOptions, emit func(*Event) error) (heard bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	dead := time.AfterFunc(silence, cancel)
	defer dead.Stop()
	stream, err := c.events.WatchEvents(ctx, &pb.WatchEventsRequest{
		From: opt.From, Run: opt.Run, Tenant: opt.Tenant, Kinds: opt.Kinds, KeepAliveSeconds: keepAlive.Seconds(),
		Service: opt.Service, Environment: opt.Environment,
	})
	if err != nil {
		return false, err
	}
	defer func() { _ = stream.Close() }() // it has ended, or nobody wants the rest
	c.seen.saw(stream.ResponseHeader().Get(headerIndex))
	for stream.Receive() {
		heard = true
		dead.Stop() // the caller may take its time
		msg := stream.Msg()
		for _, e := range msg.GetEvents() {
			if err := emit(e); err != nil {
				return true, &callbackError{err}
			}
			opt.From = e.GetCursor()
		}
		opt.From = msg.GetCursor()
		if opt.At != nil {
			if err := opt.At(opt.From); err != nil {
				return true, &callbackError{err}
			}
		}
		dead.Reset(silence)
	}
	if err := stream.Err(); err != nil {
		return heard, err
	}
	return heard, ci.Errorf(ci.Unavailable, "the stream of events ended")
}
