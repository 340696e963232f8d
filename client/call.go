package client

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/internal/cluster/rpc"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/id"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	firstPause, lastPause = 100 * time.Millisecond, 2 * time.Second
	// jitter keeps clients from retrying at the same time.
	jitter = 0.5
	// callTimeout is how long one member may take for a call, beyond what the call
	// itself asks it to wait.
	callTimeout = 30 * time.Second
	pollGrace   = 5 * time.Second
	// firstLimit is how long the first member has, where another may be asked the
	// same: one that hangs, or that the network has swallowed, says nothing.
	firstLimit = time.Second
)

type patientKey struct{}

// Patiently returns a context whose calls wait for as long as it lasts when no
// member answers. away, unless nil, is told once for each call that has to wait.
func Patiently(ctx context.Context, away func(error)) context.Context {
	if away == nil {
		away = func(error) {}
	}
	return context.WithValue(ctx, patientKey{}, away)
}

// seen is the newest state that the client has read, <epoch>.<index>: members
// wait until they have it before they answer.
type seen struct {
	mu           sync.Mutex
	epoch, index uint64
}

const (
	headerSeen  = "Slipway-Seen"
	headerFresh = "Slipway-Fresh"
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

func (s *seen) saw(text string) {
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

// calls is what every call goes through: token, what was seen, and the next
// member when one is away.
type calls struct{ c *Client }

// WrapUnary implements connect.Interceptor.
func (i calls) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		undo := giveKey(req.Any())
		defer undo()
		return i.c.repeat(ctx, req, i.c.sender(req.Any(), next))
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (i calls) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		conn := next(ctx, spec)
		i.c.sign(conn.RequestHeader())
		return conn
	}
}

// WrapStreamingHandler implements connect.Interceptor; handlers are not its matter.
func (calls) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

func (c *Client) sign(h interface{ Set(key, value string) }) {
	if c.cfg.Token != "" {
		h.Set("Authorization", "Bearer "+c.cfg.Token)
	}
	if s := c.seen.text(); s != "" {
		h.Set(headerSeen, s)
	} else {
		// Of two programs that run one after the other the second sees what the first saw.
		h.Set(headerFresh, "true")
	}
}

// repeat makes a call, on one member after the other if need be.
func (c *Client) repeat(ctx context.Context, req connect.AnyRequest, next connect.UnaryFunc) (connect.AnyResponse, error) {
	away, patient := ctx.Value(patientKey{}).(func(error))
	safe := repeatable(req)
	method := rpc.Lookup(req.Spec().Procedure)
	begun := time.Now()
	delays := retry.Backoff{Initial: firstPause, Max: lastPause, Jitter: jitter}
	for tried := 1; ; tried++ {
		server, limit := c.members.pick(), callTimeout
		if tried == 1 && safe && !method.Slow && len(c.members.list()) > 1 {
			limit = firstLimit
		}
		res, err := c.once(context.WithValue(ctx, memberKey{}, server), limit, req, next)
		if err == nil {
			c.members.good(server)
			return res, nil
		}
		if old := tooOld(server, req.Spec().Procedure, err); old != nil {
			return nil, old
		}
		ours := fromServer(c.cfg.Origin, server, err)
		unreached := refused(err)
		if late(ctx, ours) {
			return nil, ctx.Err()
		}
		// It was refused for its caller's haste alone, with nothing done.
		if wait := wire.RetryAfter(err); wait > 0 && (patient || time.Since(begun)+wait <= c.cfg.Patience) {
			if !retry.Pause(ctx, retry.Jitter(wait, jitter)) {
				return nil, ctx.Err()
			}
			tried--
			continue
		}
		if ci.KindOf(ours) == ci.Canceled { // not by the caller, so by the time that a member has
			ours = ci.Errorf(ci.Unavailable, "the server at %s does not answer in time: %w", server, err)
		}
		mayRepeat := safe || unreached
		agentFailed := method.WaitsForAgent && connect.IsWireError(err)
		if ci.KindOf(ours) != ci.Unavailable || !mayRepeat || agentFailed {
			return nil, ours
		}
		c.members.fail(server)
		known := len(c.members.list())
		if tried%known != 0 {
			continue // the next one first
		}
		if !patient && (known == 1 && unreached || time.Since(begun) > c.cfg.Patience) {
			return nil, ours
		}
		if patient && tried == known {
			away(ours)
		}
		if !retry.Pause(ctx, delays.Next()) {
			return nil, ctx.Err()
		}
	}
}

// late reports whether the caller's time is over. A member knows the deadline too,
// and may have ended the call a moment before it is over here.
func late(ctx context.Context, err error) bool {
	end, limited := ctx.Deadline()
	if limited && time.Until(end) < time.Second && ci.KindOf(err) == ci.Canceled {
		<-ctx.Done()
	}
	return ctx.Err() != nil
}

// once makes a call on the member that ctx names, which has so much time for it
// beyond what the call asks it to wait.
func (c *Client) once(ctx context.Context, limit time.Duration, req connect.AnyRequest, next connect.UnaryFunc) (connect.AnyResponse, error) {
	if !rpc.Lookup(req.Spec().Procedure).WaitsForAgent {
		if w, ok := req.Any().(interface{ GetWaitSeconds() float64 }); ok && (w.GetWaitSeconds() > 0 || limit > pollGrace) {
			limit = time.Duration(w.GetWaitSeconds()*float64(time.Second)) + pollGrace
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	c.sign(req.Header())
	res, err := next(ctx, req)
	if err != nil {
		return nil, err
	}
	c.seen.saw(res.Header().Get(headerIndex))
	return res, nil
}

const keyField protoreflect.Name = "idempotency_key"

// giveKey gives a message that may have an idempotency key one, until undo: the
// next call with the same message is another one.
func giveKey(msg any) (undo func()) {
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

// repeatable reports whether a call does the same when it is made again.
func repeatable(req connect.AnyRequest) bool {
	if req.Spec().IdempotencyLevel != connect.IdempotencyUnknown {
		return true
	}
	m, field := keyOf(req.Any())
	return field != nil && m.Get(field).String() != ""
}

// refused reports whether nobody can have got the call.
func refused(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// fromServer turns what came back into an error that the caller knows.
func fromServer(origin, server string, err error) error {
	out := wire.FromConnect(err)
	var distrust *tls.CertificateVerificationError
	if errors.As(err, &distrust) {
		return ci.Errorf(ci.Unauthenticated, "cannot trust the server at %s: %w; name the file with the cluster's CA certificate", server, distrust)
	}
	if origin != "" {
		server += " (from " + origin + ")"
	}
	if refused(err) {
		return ci.Errorf(ci.Unavailable, "no server answers at %s: %w", server, out)
	}
	if kind := ci.KindOf(out); kind != ci.Canceled && !connect.IsWireError(err) {
		// Another service, or another of the coordinator's ports, or it broke off.
		return ci.Errorf(kind, "the server at %s is not a Slipway API, or closed the connection: %w", server, out)
	}
	return out
}
