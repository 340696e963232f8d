package auth

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// Config is what an Interceptor needs.
type Config struct {
	// Ready returns why tokens cannot be judged yet, or nil. Optional.
	Ready func() error
	// Token finds a token by the hex sha256 of its secret; nil when nobody has it.
	Token func(hash string) *ci.Token
	// Users returns the state with users, sessions and role bindings. Without it
	// only tokens authenticate.
	Users func() *state.View
	// Now is the cluster time, by which tokens expire, as by the wall clock. Without it none does.
	Now func() ci.ClusterTime
	// Refused is told of each caller with a token that nobody knows, to log and
	// audit it: where the call came from, and why it was refused. Optional.
	Refused func(ctx context.Context, principal, why string)
	// Audit records exports and the forbidden calls of known callers. Optional.
	Audit state.Proposer
	// Hint tells a caller without a good token where to find one. Optional.
	Hint string
	Log  *slog.Logger
}

// Interceptor lets a call through when its token is known, its role covers the
// method, and it does not call too often; the handler finds the caller with From.
type Interceptor struct {
	cfg       Config
	calls     *limiter // by token
	strangers *limiter // by address
	open      *open    // by token
	audit     *callAudit
}

var _ connect.Interceptor = (*Interceptor)(nil)

// New returns an interceptor.
func New(cfg Config) *Interceptor {
	return &Interceptor{
		cfg: cfg, calls: newLimiter(callRate, callStock), strangers: newLimiter(strangerRate, strangerStock), open: &open{of: map[string]int{}},
		audit: &callAudit{proposer: cfg.Audit, log: cfg.Log},
	}
}

// Hash returns what is kept of a token's secret: its hex sha256.
func Hash(secret string) string { return id.Hash(secret) }

// enter lets a call in until leave.
func (i *Interceptor) enter(ctx context.Context, method, from string, h http.Header) (in context.Context, leave func(), err error) {
	if PermissionOf(method) == Public {
		return ctx, func() {}, i.ready()
	}
	c, err := i.known(ctx, method, from, h)
	if err != nil {
		return nil, nil, err
	}
	name := c.principal.Actor.Name
	if wait := i.calls.take(string(c.id)); wait > 0 {
		return nil, nil, wire.Later(ci.BackPressuref(
			"the token of %s calls more than %d times a second; nothing was done:", name, callRate), wait)
	}
	if in, err = allow(ctx, method, c.principal); err != nil {
		i.audit.ended(ctx, method, c.principal.Actor, err)
		return nil, nil, err
	}
	leave, ok := i.open.enter(string(c.id))
	if !ok {
		return nil, nil, wire.Later(ci.Errorf(ci.Exhausted,
			"the token of %s has %d concurrent calls; nothing was done: try again when some have ended", name, maxOpen), time.Second)
	}
	i.audit.allowed(ctx, method, c.principal.Actor)
	return in, leave, nil
}

// Known returns why nobody knows the token of a call, before anything of the call is read.
func (i *Interceptor) Known(r *http.Request) error {
	_, err := i.known(r.Context(), r.URL.Path, r.RemoteAddr, r.Header)
	return err
}

// known authenticates before anything else, so that a stranger learns nothing,
// not even which methods there are.
func (i *Interceptor) known(ctx context.Context, method, from string, h http.Header) (credential, error) {
	if err := i.ready(); err != nil {
		return credential{}, err
	}
	secret, err := bearer(h)
	if err != nil {
		return credential{}, i.slowed(from, i.refuse(err.Error()))
	}
	c, err := i.holder(secret)
	if err != nil {
		if !strings.HasPrefix(secret, ci.SessionPrefix) { // browsers routinely send ended sessions
			i.refused(ctx, method, from, err)
		}
		return credential{}, i.slowed(from, err)
	}
	return c, nil
}

func (i *Interceptor) ready() error {
	if i.cfg.Ready == nil {
		return nil
	}
	return i.cfg.Ready()
}

// watched returns a context that ends with a user's access. Stop returns the
// reason if that has happened.
func (i *Interceptor) watched(ctx context.Context, h http.Header) (_ context.Context, stop func() error) {
	p := From(ctx)
	if p.Access == nil {
		return ctx, func() error { return nil }
	}
	secret, _ := bearer(h) // it has authenticated the call
	watched, cancel := context.WithCancelCause(ctx)
	tasks := lifecycle.NewTasks(watched)
	tasks.Go("recheck", func(ctx context.Context) { i.watch(ctx, cancel, secret, p) })
	return watched, func() error {
		defer cancel(nil)
		if err := tasks.Stop(); err != nil || ctx.Err() != nil {
			return err
		}
		return context.Cause(watched)
	}
}

// slowed is the answer to a call without a good token. Those who have one are not
// slowed by others behind the same address.
func (i *Interceptor) slowed(from string, why error) error {
	if wait := i.strangers.take(hostOf(from)); wait > 0 {
		return wire.Later(ci.Errorf(ci.Exhausted, "too many calls from %s without a valid token, including this one: %w", hostOf(from), why), wait)
	}
	return why
}

// Authorize returns the context in which the authenticated caller of ctx would call another method, or why that is forbidden.
func (i *Interceptor) Authorize(ctx context.Context, method string) (context.Context, error) {
	return allow(ctx, method, From(ctx))
}

// allow checks the role, and adds the caller to the context.
func allow(ctx context.Context, method string, p Principal) (context.Context, error) {
	need := PermissionOf(method)
	if need == "" {
		return nil, ci.Errorf(ci.Forbidden, "cannot call %s: it has no entry in the permission table", method)
	}
	p = p.calling(need)
	switch {
	case need == Self, p.Can(need):
		return With(ctx, p), nil
	case p.Access != nil && need == Govern:
		return nil, ci.Errorf(ci.Forbidden, "this needs the role admin in all tenants, which %s does not have; ask a cluster administrator", p.Actor.Name)
	case p.Access != nil:
		return nil, ci.Errorf(ci.Forbidden, "this needs the role %s in a tenant, which %s does not have; ask an admin to do it, or to run `slipway member add`",
			roleFor[need], p.Actor.Name)
	case need == Govern && p.Role == ci.RoleAdmin && p.Tenant != "":
		return nil, ci.Errorf(ci.Forbidden, "this concerns the whole cluster, and the token administers tenant %s alone; ask a cluster administrator",
			p.Tenant)
	default:
		return nil, ci.Errorf(ci.Forbidden, "this needs the role %s, and the token has %s; ask an admin to do it, or to create a token with that role",
			roleFor[need], p.Role)
	}
}

func (i *Interceptor) refused(ctx context.Context, method, from string, why error) {
	if i.cfg.Refused == nil {
		i.cfg.Log.InfoContext(ctx, "refused a call", "method", method, "from", from, "why", why)
		return
	}
	text, _, _ := strings.Cut(why.Error(), ";")
	i.cfg.Refused(ctx, "address "+hostOf(from), text+" ("+method+")")
}

func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	return host
}

func (i *Interceptor) refuse(why string) error {
	hint := `; pass a token as "Authorization: Bearer TOKEN", or to the command line as SLIPWAY_TOKEN`
	if i.cfg.Hint != "" {
		hint += "; " + i.cfg.Hint
	}
	return ci.Errorf(ci.Unauthenticated, "%s%s", why, hint)
}

func bearer(h http.Header) (string, error) {
	value := h.Get("Authorization")
	if value == "" {
		return "", ci.Errorf(ci.Unauthenticated, "the call has no token")
	}
	scheme, secret, _ := strings.Cut(value, " ")
	secret = strings.TrimSpace(secret)
	if !strings.EqualFold(scheme, "Bearer") || secret == "" {
		return "", ci.Errorf(ci.Unauthenticated, "the Authorization header is not of the form Bearer TOKEN")
	}
	return secret, nil
}

// WrapUnary implements connect.Interceptor.
func (i *Interceptor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		ctx, leave, err := i.enter(ctx, req.Spec().Procedure, req.Peer().Addr, req.Header())
		if err != nil {
			return nil, err
		}
		defer leave()
		res, err := next(ctx, req)
		i.audit.ended(ctx, req.Spec().Procedure, From(ctx).Actor, err)
		if p := From(ctx); err == nil && p.Access != nil && PermissionOf(req.Spec().Procedure) == Read {
			// A long poll must not deliver what happened after the access ended.
			secret, _ := bearer(req.Header())
			if err := i.recheck(secret, p); err != nil {
				return nil, err
			}
		}
		return res, err
	}
}

// WrapStreamingClient implements connect.Interceptor; clients are not its matter.
func (i *Interceptor) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

// WrapStreamingHandler implements connect.Interceptor.
func (i *Interceptor) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) (err error) {
		ctx, leave, err := i.enter(ctx, conn.Spec().Procedure, conn.Peer().Addr, conn.RequestHeader())
		if err != nil {
			return err
		}
		defer leave()
		defer func() { i.audit.ended(ctx, conn.Spec().Procedure, From(ctx).Actor, err) }()
		if conn.Spec().StreamType == connect.StreamTypeClient {
			return next(ctx, conn) // its one answer says what was done, even to the token
		}
		secret, err := bearer(conn.RequestHeader())
		if err != nil {
			return err
		}
		ctx, stop := i.watched(ctx, conn.RequestHeader())
		defer func() { err = cmp.Or(stop(), err) }()
		return next(ctx, &guarded{StreamingHandlerConn: conn, guard: i, secret: secret, caller: From(ctx)})
	}
}

// guarded is a stream that ends with its token: it may stay open for days.
type guarded struct {
	connect.StreamingHandlerConn
	guard  *Interceptor
	secret string
	caller Principal
}

// Send sends while the token is good.
func (g *guarded) Send(msg any) error {
	if err := g.guard.recheck(g.secret, g.caller); err != nil {
		return err
	}
	return g.StreamingHandlerConn.Send(msg)
}
