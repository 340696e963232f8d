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

	"github.com/slipway-ci/slipway/internal/cluster/rpc"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	ourServices = "/slipway.v1."
	// headerForwarded marks a call that a member handed on; it is handed on once.
	headerForwarded = "Slipway-Forwarded"
	// headerUntaken marks the answer of a member that does not lead, and has not looked
	// at the call.
	headerUntaken = "Slipway-Untaken"
	// headerFrom is the address that such a call came from.
	headerFrom = "Slipway-From"
	// showWithin is how long a member waits to show what the leader has answered.
	showWithin = 5 * time.Second
)

// routed hands the leader's calls to it. Where there is none it waits a moment for the
// next, who may be this member.
func (a *API) routed(next http.Handler) http.Handler {
	proxy := a.proxy()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del(headerForwarded) // only members may say so
		if !strings.HasPrefix(r.URL.Path, ourServices) || rpc.Lookup(r.URL.Path).AnyCoordinator {
			next.ServeHTTP(w, r)
			return
		}
		leader, elsewhere, err := a.elsewhere()
		if err == nil && !elsewhere {
			next.ServeHTTP(w, r)
			return
		}
		body, rerr := io.ReadAll(r.Body) // to have it again for the next leader
		if rerr != nil {
			a.refuse(w, r, a.proxyFailed(r, rerr))
			return
		}
		a.cfg.Cluster.Patiently(r.Context(), func() bool {
			r.Body = io.NopCloser(bytes.NewReader(body))
			if leader, elsewhere, err = a.elsewhere(); err == nil && elsewhere {
				err = a.hand(proxy, w, r, leader)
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

// hand gives a call to the leader. An error says why the leader has not taken it; nobody
// was answered then.
func (a *API) hand(proxy http.Handler, w http.ResponseWriter, r *http.Request, leader string) (untaken error) {
	while, done := a.cfg.Cluster.WhileLeads(r.Context(), leader)
	defer done()
	if while.Err() != nil && r.Context().Err() == nil {
		return errUntaken // the leader has just changed
	}
	h := &handed{leader: leader}
	proxy.ServeHTTP(w, r.WithContext(context.WithValue(while, handedKey{}, h)))
	return h.untaken
}

// handed is a call on its way to the leader.
type handed struct {
	leader  string
	untaken error
}

type handedKey struct{}

var errUntaken = ci.Errorf(ci.Unavailable, "this coordinator is not the leader; nothing was changed, try again")

// forwarded answers calls that other members have handed on. A member that does not
// lead refuses them: two that each take the other for the leader would hand them
// to and fro for ever.
func (a *API) forwarded(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(headerForwarded) == "" || !a.cfg.Cluster.Leads() {
			w.Header().Set(headerUntaken, "true")
			a.refuse(w, r, errUntaken)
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
			h, _ := p.In.Context().Value(handedKey{}).(*handed)
			p.Out.URL.Scheme, p.Out.URL.Host, p.Out.Host = "https", h.leader, h.leader
			p.Out.Header.Set(headerForwarded, a.cfg.Info.Node)
			p.Out.Header.Set(headerFrom, p.In.RemoteAddr)
		},
		ModifyResponse: func(res *http.Response) error {
			if res.Header.Get(headerUntaken) != "" {
				return errUntaken
			}
			a.show(res)
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			h, ok := r.Context().Value(handedKey{}).(*handed)
			if ok && (errors.Is(err, errUntaken) || a.cfg.Cluster.Unsent(err)) {
				h.untaken = a.proxyFailed(r, err)
				return
			}
			a.refuse(w, r, a.proxyFailed(r, err))
		},
		ErrorLog: slog.NewLogLogger(a.cfg.Log.Handler(), slog.LevelDebug),
	}
}

// show waits until this member shows what the leader's answer tells of. It is no
// error when it cannot: what was done is done, and the answer's index says so.
func (a *API) show(res *http.Response) {
	seen, err := parseSeen(res.Header.Get(headerIndex))
	if err != nil || seen.index == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(res.Request.Context(), showWithin)
	defer cancel()
	if err := a.catchUp(ctx, seen); err != nil {
		a.cfg.Log.InfoContext(ctx, "this coordinator has not applied the index of the leader's response yet", "error", err)
	}
}

// proxyFailed says what a call may have done that got no answer.
func (a *API) proxyFailed(r *http.Request, err error) error {
	var big *http.MaxBytesError
	switch {
	case errors.As(err, &big):
		return ci.Errorf(ci.Exhausted, "the request has more than %d bytes", big.Limit)
	case errors.Is(err, errUntaken):
		return err
	case a.cfg.Cluster.Unsent(err):
		return ci.Errorf(ci.Unavailable, "cannot reach the leader; nothing was changed, try again: %w", err)
	}
	if cause := context.Cause(r.Context()); cause != nil {
		err = cause
	}
	return ci.Errorf(ci.Unavailable, "the leader's response was lost; outcome unknown: repeat with the same idempotency key: %w", err)
}

// refuse answers with an error in whatever protocol the caller speaks.
func (a *API) refuse(w http.ResponseWriter, r *http.Request, err error) {
	say := connect.NewErrorWriter()
	if !say.IsSupported(r) {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	if werr := say.Write(w, r, wire.ToConnect(err)); werr != nil {
		a.cfg.Log.DebugContext(r.Context(), "the caller disconnected", "error", werr)
	}
}
