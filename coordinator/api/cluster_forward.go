package api

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/shared/base/reverseproxy"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	ourServices = "/slipway.v1."
	// headerForwarded marks a forwarded call. A call is forwarded at most once.
	headerForwarded = "Slipway-Forwarded"
	// headerNotLeader marks the response of a member that is not the leader and has not processed the call.
	headerNotLeader = "Slipway-Untaken"
	// headerFrom is the address of a forwarded call's original client.
	headerFrom = "Slipway-From"
	// applyTimeout is how long a follower waits to apply the index of the leader's response.
	applyTimeout = 5 * time.Second
)

// routeToLeader forwards the calls that only the leader handles. Without a leader, it waits for the election, which
// this member may win.
func (a *API) routeToLeader(next http.Handler) http.Handler {
	proxy := a.proxy()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del(headerForwarded) // only members may set it
		if !strings.HasPrefix(r.URL.Path, ourServices) || rpc.Lookup(r.URL.Path).AnyCoordinator {
			next.ServeHTTP(w, r)
			return
		}
		leader, remote, err := a.remoteLeader()
		if err == nil && !remote {
			next.ServeHTTP(w, r)
			return
		}
		body, rerr := io.ReadAll(r.Body) // buffered for a retry on the next leader
		if rerr != nil {
			a.refuse(w, r, a.proxyFailed(r, rerr))
			return
		}
		a.cfg.Cluster.Patiently(r.Context(), func() bool {
			r.Body = io.NopCloser(bytes.NewReader(body))
			if leader, remote, err = a.remoteLeader(); err == nil && remote {
				err = a.forward(proxy, w, r, leader)
			} else if err == nil {
				next.ServeHTTP(w, r)
			}
			return err == nil
		})
		if err != nil {
			a.refuse(w, r, err)
		}
	})
}

// forward proxies a call to the leader. An error means that the leader did not process it and no response was
// written, so the call can be retried.
func (a *API) forward(proxy *httputil.ReverseProxy, w http.ResponseWriter, r *http.Request, leader string) (undelivered error) {
	leaderCtx, done := a.cfg.Cluster.WhileLeads(r.Context(), leader)
	defer done()
	if leaderCtx.Err() != nil && r.Context().Err() == nil {
		return errNotLeader // the leader has just changed
	}
	h := &forwardedCall{leader: leader}
	reverseproxy.Serve(proxy, w, r.WithContext(context.WithValue(leaderCtx, forwardedCallKey{}, h)))
	return h.undelivered
}

// forwardedCall is a call on its way to the leader.
type forwardedCall struct {
	leader      string
	undelivered error
}

type forwardedCallKey struct{}

var errNotLeader = ci.Errorf(ci.Unavailable, "this coordinator is not the leader; nothing was changed, try again")

// acceptForwarded serves calls that other members have forwarded. A follower refuses them, or two members that each
// consider the other the leader would forward in a loop.
func (a *API) acceptForwarded(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(headerForwarded) == "" || !a.cfg.Cluster.Leads() {
			w.Header().Set(headerNotLeader, "true")
			a.refuse(w, r, errNotLeader)
			return
		}
		from := *r
		from.RemoteAddr = cmp.Or(r.Header.Get(headerFrom), r.RemoteAddr)
		next.ServeHTTP(w, &from)
	})
}

func (a *API) proxy() *httputil.ReverseProxy {
	return &httputil.ReverseProxy{
		Transport: a.cfg.Cluster.Transport,
		Rewrite: func(p *httputil.ProxyRequest) {
			h, _ := p.In.Context().Value(forwardedCallKey{}).(*forwardedCall)
			p.Out.URL.Scheme, p.Out.URL.Host, p.Out.Host = "https", h.leader, h.leader
			p.Out.Header.Set(headerForwarded, a.cfg.Info.Node)
			p.Out.Header.Set(headerFrom, p.In.RemoteAddr)
		},
		ModifyResponse: func(res *http.Response) error {
			if res.Header.Get(headerNotLeader) != "" {
				return errNotLeader
			}
			a.awaitApplied(res)
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			h, ok := r.Context().Value(forwardedCallKey{}).(*forwardedCall)
			if ok && (errors.Is(err, errNotLeader) || a.cfg.Cluster.Unsent(err)) {
				h.undelivered = a.proxyFailed(r, err)
				return
			}
			a.refuse(w, r, a.proxyFailed(r, err))
		},
		ErrorLog: slog.NewLogLogger(a.cfg.Log.Handler(), slog.LevelDebug),
	}
}

// awaitApplied waits until this member has applied the index of the leader's response, so that callers read their own
// writes. A timeout is only logged: the change is committed, and the response carries its index.
func (a *API) awaitApplied(res *http.Response) {
	seen, err := parseSeen(res.Header.Get(headerIndex))
	if err != nil || seen.index == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(res.Request.Context(), applyTimeout)
	defer cancel()
	if err := a.catchUp(ctx, seen); err != nil {
		a.cfg.Log.InfoContext(ctx, "this coordinator has not applied the index of the leader's response yet", "error", err)
	}
}

// proxyFailed returns the error for a forwarded call that got no response, which says whether it may have taken
// effect.
func (a *API) proxyFailed(r *http.Request, err error) error {
	big, tooLarge := errors.AsType[*http.MaxBytesError](err)
	switch {
	case tooLarge:
		return ci.Errorf(ci.Exhausted, "the request has more than %d bytes", big.Limit)
	case errors.Is(err, errNotLeader):
		return err
	case a.cfg.Cluster.Unsent(err):
		return ci.Errorf(ci.Unavailable, "cannot reach the leader; nothing was changed, try again: %w", err)
	}
	if cause := context.Cause(r.Context()); cause != nil {
		err = cause
	}
	return ci.Errorf(ci.Unavailable, "the leader's response was lost; outcome unknown: repeat with the same idempotency key: %w", err)
}

// refuse writes an error in the caller's RPC protocol.
func (a *API) refuse(w http.ResponseWriter, r *http.Request, err error) {
	errorWriter := connect.NewErrorWriter()
	if !errorWriter.IsSupported(r) {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	if werr := errorWriter.Write(w, r, wire.ToConnect(err)); werr != nil {
		a.cfg.Log.DebugContext(r.Context(), "the caller disconnected", "error", werr)
	}
}
