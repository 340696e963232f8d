package client

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/shared/base/retry"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	keepAlive = 2 * time.Second
	// idleTimeout is how long a stream may be silent before it counts as dead.
	idleTimeout = 7 * time.Second
	// streamFirstPause is shorter than firstPause, because it delays a watcher's events.
	streamFirstPause = 50 * time.Millisecond
)

// EventsOptions selects events and the position to start from.
type EventsOptions struct {
	From   string   // cursor to resume after; empty means now, and "0" the oldest retained event
	Run    string   // only of this run: id, or a unique prefix or suffix of it
	Tenant string   // only of this tenant
	Kinds  []string // only these: a kind like run.finished, or a noun like run
	// Service and Environment select the events of hosted services.
	Service, Environment string
	// At, if set, is called with the cursor after each message, even one without events. Save it to resume after a
	// restart.
	At func(cursor string) error
	// Away, if set, is called once per outage, when the stream has broken and every member is unavailable.
	Away func(error)
}

// GoneError reports that the events after a cursor are no longer retained. Restart with From "0" or "", and reload
// any state derived from events.
type GoneError struct {
	Cursor string
	err    error
}

// Error returns the server's message, which names the oldest retained event.
func (e *GoneError) Error() string { return e.err.Error() }

// Unwrap returns the server's error.
func (e *GoneError) Unwrap() error { return e.err }

// Events calls emit with each event, in order, none missed and none repeated, until ctx ends or emit returns an
// error, which it then returns. It resumes after the last event when its member is lost, for as long as ctx lasts.
func (c *Client) Events(ctx context.Context, opt EventsOptions, emit func(*Event) error) error {
	c.learn(ctx)
	delays := retry.Backoff{Initial: streamFirstPause, Max: lastPause, Jitter: jitter}
	var failed round
	notified := false
	for {
		server := c.members.pick(failed.servers...)
		received, err := c.stream(context.WithValue(ctx, memberKey{}, server), &opt, emit)
		callback, isCallback := errors.AsType[*callbackError](err)
		switch {
		case isCallback:
			return callback.err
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
		converted := c.convert(server, err)
		if !isTransient(err, converted) {
			return converted
		}
		if received {
			delays.Reset()
			c.members.succeed(server)
			failed = round{}
			notified = false
		}
		c.members.fail(server)
		failed.add(server, c.members.isGiven(server), err, converted)
		if len(failed.servers) < len(c.members.list()) {
			continue
		}
		if opt.Away != nil && !notified {
			opt.Away(failed.cause())
			notified = true
		}
		failed = round{}
		if !retry.Pause(ctx, delays.Next()) {
			return ctx.Err()
		}
	}
}

// isTransient reports whether a retry may succeed.
func isTransient(err, converted error) bool {
	switch ci.KindOf(converted) {
	case ci.Unavailable, ci.Canceled: // canceled by idleTimeout, not by the caller
		return true
	default:
		// A broken connection causes many different errors. Only those that the server sent are final.
		return !connect.IsWireError(err) && ci.KindOf(converted) == ci.Internal
	}
}

// callbackError is the caller's own error.
type callbackError struct{ err error }

func (e *callbackError) Error() string { return e.err.Error() }

// stream reads one event stream and advances opt.From. received reports whether any message arrived.
func (c *Client) stream(ctx context.Context, opt *EventsOptions, emit func(*Event) error) (received bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	dead := time.AfterFunc(idleTimeout, cancel)
	defer dead.Stop()
	stream, err := c.events.WatchEvents(ctx, &pb.WatchEventsRequest{
		From: opt.From, Run: opt.Run, Tenant: opt.Tenant, Kinds: opt.Kinds, KeepAliveSeconds: keepAlive.Seconds(),
		Service: opt.Service, Environment: opt.Environment,
	})
	if err != nil {
		return false, err
	}
	defer func() { _ = stream.Close() }() // the stream has ended or is no longer needed
	c.seen.observe(stream.ResponseHeader().Get(headerIndex))
	for stream.Receive() {
		received = true
		dead.Stop() // time spent in callbacks does not count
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
		dead.Reset(idleTimeout)
	}
	if err := stream.Err(); err != nil {
		return received, err
	}
	return received, ci.Errorf(ci.Unavailable, "the stream of events ended")
}
