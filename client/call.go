package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	firstPause, lastPause = 100 * time.Millisecond, 2 * time.Second
	// jitter keeps clients from retrying at the same time.
	jitter = 0.5
	// callTimeout is the timeout of a call to one member. A long poll gets its wait time plus pollGrace instead.
	callTimeout = 30 * time.Second
	pollGrace   = 5 * time.Second
	// firstLimit is the timeout of the first try if the call can be retried on another member. A hung or partitioned
	// member returns no error.
	firstLimit = time.Second
	// Any address may be a load balancer that has passed the request to a lost host, so a repeatable call is also sent
	// to the same address again. Its tries start with shortLimit, which outlasts a coordinator's wait for an election.
	// They get longer until they have timed out for shortTriesFor in total.
	shortLimit    = 5 * time.Second
	shortTriesFor = 10 * time.Second
)

type retryForeverKey struct{}

// Patiently returns a context whose calls retry until it ends while no member is available. If away is not nil, it is
// called once for each call that has to wait.
func Patiently(ctx context.Context, away func(error)) context.Context {
	if away == nil {
		away = func(error) {}
	}
	return context.WithValue(ctx, retryForeverKey{}, away)
}

// seen is the newest state that the client has read, as <epoch>.<index>. Members catch up to it before they respond,
// which makes reads monotonic.
type seen struct {
	mu           sync.Mutex
	epoch, index uint64
}

const (
	headerSeen  = "Slipway-Seen"
	headerFresh = "Slipway-Fresh"
	headerStale = "Slipway-Stale"
	headerIndex = "Slipway-Index"
)

func (s *seen) text() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch == 0 && s.index == 0 {
		return ""
	}
	return strconv.FormatUint(s.epoch, 10) + "." + strconv.FormatUint(s.index, 10)
}

func (s *seen) observe(text string) {
	e, i, ok := strings.Cut(text, ".")
	epoch, err := strconv.ParseUint(e, 10, 64)
	index, ierr := strconv.ParseUint(i, 10, 64)
	if !ok || err != nil || ierr != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if epoch > s.epoch || epoch == s.epoch && index > s.index {
		s.epoch, s.index = epoch, index
	}
}

// interceptor adds the token and the last seen index to every call, and fails unary calls over to other members.
type interceptor struct{ c *Client }

// WrapUnary implements connect.Interceptor.
func (i interceptor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		undo := setIdempotencyKey(req.Any())
		defer undo()
		res, err := i.c.callWithRetry(ctx, req, next)
		if err == nil && i.c.cfg.OnResponse != nil {
			i.c.cfg.OnResponse(res.Any(), isStale(res))
		}
		return res, err
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (i interceptor) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		conn := next(ctx, spec)
		i.c.setHeaders(conn.RequestHeader())
		return conn
	}
}

// WrapStreamingHandler implements connect.Interceptor; it leaves handlers unchanged.
func (interceptor) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

func (c *Client) setHeaders(h interface{ Set(key, value string) }) {
	token := c.cfg.Token
	if c.cfg.CurrentToken != nil {
		token = cmp.Or(c.cfg.CurrentToken(), token)
	}
	if token != "" {
		h.Set("Authorization", "Bearer "+token)
	}
	if s := c.seen.text(); s != "" {
		h.Set(headerSeen, s)
	} else {
		// A new client asks for current state, so that it sees everything that an earlier process saw.
		h.Set(headerFresh, "true")
	}
}

// callWithRetry sends a call, and fails over to other members as long as that is safe.
func (c *Client) callWithRetry(ctx context.Context, req connect.AnyRequest, next connect.UnaryFunc) (connect.AnyResponse, error) {
	away, retryForever := ctx.Value(retryForeverKey{}).(func(error))
	safe := repeatable(req)
	method := rpc.Lookup(req.Spec().Procedure)
	begun := time.Now()
	delays := retry.Backoff{Initial: firstPause, Max: lastPause, Jitter: jitter}
	var failed round
	var silence time.Duration // the total time of the tries that timed out
	for tried := 1; ; tried++ {
		server := c.members.pick(failed.servers...)
		sent := time.Now()
		limit := callTimeout
		if safe && !method.Slow {
			limit = c.repeatableLimit(tried, silence)
		}
		res, err := c.callOnce(context.WithValue(ctx, memberKey{}, server), limit, req, next)
		if err == nil {
			c.members.succeed(server)
			if isStale(res) && req.Spec().IdempotencyLevel == connect.IdempotencyNoSideEffects && !method.Slow {
				res = cmp.Or(c.readElsewhere(ctx, server, req, next), res)
			}
			return res, nil
		}
		if old := tooOld(server, req.Spec().Procedure, err); old != nil {
			return nil, old
		}
		converted := c.convert(server, err)
		unreached := dialFailed(err)
		if contextDone(ctx, converted) {
			return nil, ctx.Err()
		}
		// A rate-limited call had no effect, so it is always safe to retry.
		if wait := wire.RetryAfter(err); wait > 0 && (retryForever || time.Since(begun)+wait <= c.cfg.Patience) {
			if !retry.Pause(ctx, retry.Jitter(wait, jitter)) {
				return nil, ctx.Err()
			}
			tried--
			continue
		}
		// The try's own timeout has expired, not the caller's context.
		timedOut := ci.KindOf(converted) == ci.Canceled || (!unreached && errors.Is(err, context.DeadlineExceeded))
		if timedOut {
			converted = ci.Errorf(ci.Unavailable, "the server at %s does not answer in time: %w", server, err)
		}
		refused := leaderUnreached(err)
		mayRepeat := safe || unreached || refused
		agentFailed := method.WaitsForAgent && connect.IsWireError(err) && !refused
		if ci.KindOf(converted) != ci.Unavailable || !mayRepeat || agentFailed {
			return nil, converted
		}
		c.members.fail(server)
		given := c.members.isGiven(server)
		failed.add(server, given, err, converted)
		known := len(c.members.list())
		// Neither an unreachable private address nor a lost host behind the given one may use up the time for another try.
		privateFailed := !given && tried <= known && !connect.IsWireError(err)
		if privateFailed || (timedOut && silence < shortTriesFor) {
			begun = begun.Add(time.Since(sent))
		}
		if timedOut {
			silence += time.Since(sent)
		}
		if len(failed.servers) < known {
			continue // try every member before backing off
		}
		converted = failed.cause()
		failed = round{}
		// An only server that has answered before may be a load balancer that restarts.
		neverReached := known == 1 && unreached && c.seen.text() == ""
		if !retryForever && (neverReached || time.Since(begun) > c.cfg.Patience) {
			return nil, converted
		}
		if retryForever && tried == known {
			away(converted)
		}
		if !retry.Pause(ctx, delays.Next()) {
			return nil, ctx.Err()
		}
	}
}

// repeatableLimit returns the timeout of a try of a call that is safe to repeat, and normally fast.
func (c *Client) repeatableLimit(try int, silence time.Duration) time.Duration {
	switch {
	case try == 1 && len(c.members.list()) > 1:
		return firstLimit
	case silence < shortTriesFor:
		return shortLimit + silence
	default:
		return callTimeout
	}
}

func isStale(res connect.AnyResponse) bool { return res.Header().Get(headerStale) != "" }

// readElsewhere returns the response of a member that has a leader, or nil. The stale member may only be partitioned.
func (c *Client) readElsewhere(ctx context.Context, stale string, req connect.AnyRequest, next connect.UnaryFunc) connect.AnyResponse {
	for _, server := range c.members.alternatives(stale) {
		res, err := c.callOnce(context.WithValue(ctx, memberKey{}, server), firstLimit, req, next)
		if err == nil && !isStale(res) {
			c.members.fail(stale)
			return res
		}
		c.members.fail(server)
	}
	return nil
}

// round collects the failures of one try of each member.
type round struct {
	servers []string
	// The last errors: one that a member has sent, one of a given address, and any.
	answer, ofGiven, last error
}

func (r *round) add(server string, given bool, err, converted error) {
	r.servers = append(r.servers, server)
	r.last = converted
	if given {
		r.ofGiven = converted
	}
	if connect.IsWireError(err) {
		r.answer = converted
	}
}

// cause returns the error that explains the most to the user.
func (r *round) cause() error { return cmp.Or(r.answer, r.ofGiven, r.last) }

// contextDone reports whether the caller's context has ended. The member knows the deadline too and may cancel the
// call slightly early, so contextDone then waits for the local deadline.
func contextDone(ctx context.Context, err error) bool {
	end, limited := ctx.Deadline()
	if limited && time.Until(end) < time.Second && ci.KindOf(err) == ci.Canceled {
		<-ctx.Done()
	}
	return ctx.Err() != nil
}

// callOnce sends a call to the member that ctx names. The timeout is limit, or the wait time plus pollGrace for a
// long poll. Calls that wait for an agent have none.
func (c *Client) callOnce(ctx context.Context, limit time.Duration, req connect.AnyRequest, next connect.UnaryFunc) (connect.AnyResponse, error) {
	if !rpc.Lookup(req.Spec().Procedure).WaitsForAgent {
		if w, ok := req.Any().(interface{ GetWaitSeconds() float64 }); ok && (w.GetWaitSeconds() > 0 || limit > pollGrace) {
			limit = time.Duration(w.GetWaitSeconds()*float64(time.Second)) + pollGrace
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	c.setHeaders(req.Header())
	res, err := next(ctx, req)
	if err != nil {
		return nil, err
	}
	c.seen.observe(res.Header().Get(headerIndex))
	return res, nil
}

const keyField protoreflect.Name = "idempotency_key"

// setIdempotencyKey fills in the message's idempotency key if it is empty. undo clears it, so that reusing the
// message makes a distinct call.
func setIdempotencyKey(msg any) (undo func()) {
	m, field := keyOf(msg)
	if field == nil || m.Get(field).String() != "" {
		return func() {}
	}
	m.Set(field, protoreflect.ValueOfString(id.New()))
	return func() { m.Clear(field) }
}

func keyOf(msg any) (protoreflect.Message, protoreflect.FieldDescriptor) {
	p, ok := msg.(proto.Message)
	if !ok {
		return nil, nil
	}
	m := p.ProtoReflect()
	return m, m.Descriptor().Fields().ByName(keyField)
}

// repeatable reports whether a call is idempotent.
func repeatable(req connect.AnyRequest) bool {
	if req.Spec().IdempotencyLevel != connect.IdempotencyUnknown {
		return true
	}
	m, field := keyOf(req.Any())
	return field != nil && m.Get(field).String() != ""
}

// dialFailed reports whether no connection was established, so that no server can have received the call.
func dialFailed(err error) bool {
	_, isConnection := errors.AsType[connectionError](err)
	if isConnection {
		return true
	}
	op, isOp := errors.AsType[*net.OpError](err)
	return isOp && op.Op == "dial"
}

// connectionError marks a failure to connect, including those of a proxy and of the TLS handshake.
type connectionError struct{ error }

func (e connectionError) Unwrap() error { return e.error }

// convert is fromServer, except that no failure to connect to a learned address is final.
func (c *Client) convert(server string, err error) error {
	converted := fromServer(c.cfg.Origin, server, err)
	if c.members.isGiven(server) || !dialFailed(err) {
		return converted
	}
	return ci.Errorf(ci.Unavailable, "%s", converted.Error())
}

// leaderRefusal matches the errors of a member that could not pass a call to a leader. Coordinators
// mark them only by their text. A wrapped one does not match, because part of that call may have taken effect.
var leaderRefusal = regexp.MustCompile(
	`^(the cluster has no leader|this coordinator is not the leader|cannot reach the leader)[^;]*; nothing was changed, try again`)

// leaderUnreached reports whether a member refused the call for lack of a leader, so that it had no effect.
func leaderUnreached(err error) bool {
	refusal, isConnect := errors.AsType[*connect.Error](err)
	return isConnect && leaderRefusal.MatchString(refusal.Message())
}

// fromServer converts an RPC or transport error to a *ci.Error.
func fromServer(origin, server string, err error) error {
	out := wire.FromConnect(err)
	certErr, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	if untrusted {
		return ci.Errorf(ci.Unauthenticated, "cannot trust the server at %s: %w; name the file with the cluster's CA certificate", server, certErr)
	}
	if origin != "" {
		server += " (from " + origin + ")"
	}
	_, notTLS := errors.AsType[tls.RecordHeaderError](err)
	if dialFailed(err) && !notTLS {
		return ci.Errorf(ci.Unavailable, "no server answers at %s: %w", server, out)
	}
	if wire.Interrupted(err) {
		return ci.Errorf(ci.Unavailable, "the server at %s closed the connection: %w", server, out)
	}
	if kind := ci.KindOf(out); kind != ci.Canceled && !connect.IsWireError(err) {
		// The URL names another service or the wrong coordinator port, or the connection broke.
		return ci.Errorf(kind, "the server at %s is not a Slipway API, or closed the connection: %w", server, out)
	}
	return out
}
