package api

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"
)

// verifyTimeout bounds the wait for proof that this member is up to date.
const verifyTimeout = 2 * time.Second

// staleKey is the context key of the error with which catching up failed.
type staleKey struct{}

// staleGuard keeps a member that may be behind from denying that something exists. Clients
// treat "not found" as final, but retry "unavailable" on another member. A read without
// headerFresh or headerSeen is exempt: it has caught up, or its response has headerStale.
type staleGuard struct{ a *API }

// WrapUnary implements connect.Interceptor.
func (g staleGuard) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		c, h := g.a.cfg.Cluster, req.Header()
		plainRead := isRead(req.Spec().Procedure) && h.Get(headerFresh) == "" && h.Get(headerSeen) == ""
		if h.Get("Authorization") == "" || plainRead {
			return next(ctx, req)
		}
		led := c.Leads()
		res, err := next(ctx, req)
		if err == nil || ci.KindOf(err) != ci.NotFound {
			return res, unlessStale(ctx, h, err)
		}
		bounded, cancel := context.WithTimeout(ctx, verifyTimeout)
		defer cancel()
		switch lag := c.Verify(bounded); {
		case lag != nil:
			return nil, unconfirmed(lag)
		case led && c.Leads():
			return nil, err
		case rpc.Lookup(req.Spec().Procedure).AnyCoordinator:
			return next(ctx, req) // the state is now up to date
		}
		return nil, unconfirmed(errors.New("the leader changed during the call"))
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (staleGuard) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

// WrapStreamingHandler implements connect.Interceptor.
func (staleGuard) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		began := time.Now()
		err := next(ctx, conn)
		if time.Since(began) > seenTimeout {
			return err // a failure to catch up at the start says nothing about it
		}
		return unlessStale(ctx, conn.RequestHeader(), err)
	}
}

// awaitCredential lets a follower catch up before it refuses a token or session that it does
// not know. A browser that has just signed in through another member has no index to send.
func (a *API) awaitCredential(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := a.cfg.Cluster
		_, secret, given := strings.Cut(r.Header.Get("Authorization"), " ")
		if given && !c.Leads() && !catchesUp(r) {
			v, hash := a.cfg.Store.View(), id.Hash(strings.TrimSpace(secret))
			if v.TokenByHash(hash) == nil && v.Session(hash, time.Now()) == nil {
				ctx, cancel := context.WithTimeout(r.Context(), verifyTimeout)
				_ = c.CatchUp(ctx) // without a leader, the local state decides
				cancel()
			}
		}
		next.ServeHTTP(w, r)
	})
}

// unlessStale returns err, unless it reports an unknown object or token and this member
// failed to catch up before the call.
func unlessStale(ctx context.Context, h http.Header, err error) error {
	lag, stale := ctx.Value(staleKey{}).(error)
	if err == nil || !stale || h.Get("Authorization") == "" {
		return err
	}
	if kind := ci.KindOf(err); kind == ci.NotFound || kind == ci.Unauthenticated {
		return unconfirmed(lag)
	}
	return err
}

func unconfirmed(cause error) error {
	return ci.Errorf(ci.Unavailable, "this coordinator cannot confirm that it is up to date; try again or ask another one: %s", cause.Error())
}
