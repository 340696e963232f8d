package join

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/cluster/preflight"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	maxMessage = 32 << 10 // bytes of a request
	// callWithin bounds a call: it may wait for a leader.
	callWithin = 30 * time.Second
	drain      = 500 * time.Millisecond
)

type callerKey struct{}

func callerOf(ctx context.Context) string {
	host, _ := ctx.Value(callerKey{}).(string)
	return host
}

// Handler serves JoinService, RejoinService and the preflight check, and nothing else.
func (s *Service) Handler() http.Handler {
	opts := append(wire.HandlerOptions(s.cfg.Log), connect.WithReadMaxBytes(maxMessage))
	mux := http.NewServeMux()
	mux.Handle(slipwayv1connect.NewJoinServiceHandler(s, opts...))
	mux.Handle(slipwayv1connect.NewRejoinServiceHandler(rejoinService{s}, opts...))
	mux.HandleFunc("POST "+preflight.Path, s.servePreflight)
	say := connect.NewErrorWriter()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, err := net.SplitHostPort(r.RemoteAddr)
		if err != nil {
			host = r.RemoteAddr
		}
		if !s.callers.allow(host, time.Now()) {
			err := ci.Errorf(ci.Exhausted, "too many hosts of %s are joining concurrently: try again in a few seconds", host)
			if werr := say.Write(w, r, wire.ToConnect(err)); werr != nil {
				s.cfg.Log.Debug("the caller of a refused request disconnected", "error", werr)
			}
			return
		}
		mux.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, host)))
	})
}

// Serve answers on ln until ctx ends.
func (s *Service) Serve(ctx context.Context, ln net.Listener) error {
	srv := &http.Server{
		Handler:           s.Handler(),
		ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second, WriteTimeout: callWithin, IdleTimeout: 5 * time.Second,
		MaxHeaderBytes: 8 << 10,
		ErrorLog:       slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			if c, ok := conn.(*pki.JoinConn); ok {
				return context.WithValue(ctx, chainKey{}, c.Unverified)
			}
			return ctx
		},
	}
	var g lifecycle.Group
	g.Add("serve", func(context.Context) error {
		if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			return ci.Errorf(ci.Unavailable, "cannot serve join requests on %s: %w", ln.Addr(), err)
		}
		return nil
	})
	g.Add("stop serving", func(ctx context.Context) error {
		<-ctx.Done()
		within, cancel := context.WithTimeout(context.WithoutCancel(ctx), drain)
		defer cancel()
		if err := srv.Shutdown(within); err != nil {
			return srv.Close()
		}
		return nil
	})
	return g.Run(ctx)
}
