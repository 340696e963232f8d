package api

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"connectrpc.com/grpcreflect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"
	"github.com/slipway-ci/slipway/shared/network/clientaddr"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	maxBody = 4 << 20 // bytes of a request
	// smallBody is the largest request that is read before its token is checked. This member may lag and not yet know
	// a token that the leader accepts.
	smallBody  = 64 << 10
	maxHeaders = 64 << 10
	// maxWait bounds long polls; the write timeout must leave room for it.
	maxWait      = 30 * time.Second
	writeTimeout = 2 * time.Minute
	// shutdownGrace is how long calls in flight may take when the server stops.
	shutdownGrace = time.Second
)

// Handler returns the handler of the public API, which works on any member. See services.
func (a *API) Handler() http.Handler {
	// Tokens travel in a header that no form can set; this also keeps other
	// sites' scripts out, whatever headers they manage to send.
	h := a.withRegistry(http.NewCrossOriginProtection().Handler(a.withWebhooks(withWriter(withAgentDeadlines(unbuffered(limitBody(
		a.withIndexHeaders(a.withConsistency(a.cfg.SignIn.Wrap(a.awaitCredential(a.requireTokenForLargeBody(a.routeToLeader(a.services())))))))))))))
	// The client's address is decided here. Every handler reads RemoteAddr, and a follower forwards it to the leader.
	return clientaddr.Handler(a.cfg.TrustedProxies, h)
}

// unbuffered asks a proxy such as nginx to pass on each message of a stream immediately.
func unbuffered(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if rpc.Lookup(r.URL.Path).Streams {
			w.Header().Set("X-Accel-Buffering", "no")
		}
		next.ServeHTTP(w, r)
	})
}

// withAgentDeadlines extends the deadlines of calls that wait for an agent, whether this member handles or forwards
// them.
func withAgentDeadlines(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if rpc.Lookup(r.URL.Path).WaitsForAgent {
			deadline := time.Now().Add(measureWait + time.Minute)
			if err := setDeadlines(r.Context(), deadline, deadline); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// serviceMux records the names of the mounted services for reflection.
type serviceMux struct {
	http.ServeMux
	services []string
}

func (m *serviceMux) mount(path string, h http.Handler) {
	m.Handle(path, h)
	m.services = append(m.services, strings.Trim(path, "/"))
}

// services serves the services over Connect, gRPC and gRPC-Web, reflection, and
// /healthz and /readyz, which need no token.
func (a *API) services() http.Handler {
	opts := append(wire.HandlerOptions(a.cfg.Log),
		connect.WithInterceptors(staleGuard{a}, a.cfg.Auth, newShedder(), connect.UnaryInterceptorFunc(pageLists),
			connect.UnaryInterceptorFunc(a.trackKeys), connect.UnaryInterceptorFunc(a.confirmUnchanged)),
		connect.WithReadMaxBytes(maxBody))
	opts = append(opts, jsonCodecs()...)
	mux := &serviceMux{}
	a.mountViews(mux, opts)
	mux.mount(slipwayv1connect.NewRunServiceHandler(a, opts...))
	mux.mount(slipwayv1connect.NewAdminServiceHandler(a, opts...))
	mux.mount(slipwayv1connect.NewEventServiceHandler(a, opts...))
	mux.mount(slipwayv1connect.NewClusterServiceHandler(clusterService{a}, opts...))
	mux.mount(slipwayv1connect.NewDiagnosticsServiceHandler(diagnosticsService{a}, opts...))
	mux.mount(slipwayv1connect.NewIdentityServiceHandler(a, opts...))
	mux.mount(slipwayv1connect.NewPolicyServiceHandler(policyService{a}, opts...))
	mux.mount(slipwayv1connect.NewMergeServiceHandler(mergeService{a}, opts...))
	mux.mount(slipwayv1connect.NewMergeQueueServiceHandler(mergeQueueService{a}, opts...))
	mux.mount(slipwayv1connect.NewOwnershipServiceHandler(ownershipService{a}, opts...))
	mux.mount(slipwayv1connect.NewServiceMapServiceHandler(serviceMapService{a}, opts...))
	mux.mount(slipwayv1connect.NewRemovalServiceHandler(removalService{a}, opts...))
	mux.mount(slipwayv1connect.NewHandoverServiceHandler(handoverService{a}, opts...))
	mux.mount(slipwayv1connect.NewPreviewServiceHandler(previewService{a}, opts...))
	mux.mount(slipwayv1connect.NewPlanServiceHandler(planService{a}, opts...))
	mux.mount(slipwayv1connect.NewFleetServiceHandler(fleetService{a}, opts...))
	mux.mount(slipwayv1connect.NewScalingServiceHandler(fleetService{a}, opts...))
	mux.mount(slipwayv1connect.NewVariableServiceHandler(variableService{a}, opts...))
	mux.mount(slipwayv1connect.NewSecretServiceHandler(secretService{a}, opts...))
	mux.mount(slipwayv1connect.NewApprovalServiceHandler(approvalService{a}, opts...))
	mux.mount(slipwayv1connect.NewResultServiceHandler(resultService{a}, opts...))
	mux.mount(slipwayv1connect.NewNotificationServiceHandler(notificationService{a}, opts...))
	mux.mount(slipwayv1connect.NewGrantServiceHandler(grantService{a}, opts...))
	mux.mount(slipwayv1connect.NewAuditServiceHandler(auditService{a}, opts...))
	mux.mount(slipwayv1connect.NewForgeServiceHandler(forgeService{a}, opts...))
	mux.mount(slipwayv1connect.NewRateLimitServiceHandler(rateLimitService{a}, opts...))
	mux.mount(slipwayv1connect.NewRepoServiceHandler(repoService{a}, opts...))
	mux.mount(slipwayv1connect.NewTryServiceHandler(tryService{a}, opts...))
	a.mountSignIn(mux, opts)
	a.mountHosting(mux, opts)
	reflector := grpcreflect.NewStaticReflector(mux.services...)
	mux.Handle(grpcreflect.NewHandlerV1(reflector, opts...))
	mux.Handle(grpcreflect.NewHandlerV1Alpha(reflector, opts...))
	for _, path := range a.cfg.InstallPaths {
		mux.Handle(path, a.cfg.Install)
	}
	for pattern, h := range a.cfg.Public {
		mux.Handle(pattern, h)
	}
	mux.HandleFunc("GET /openapi.json", serveOpenAPI)
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { writeOK(w) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := a.cfg.Ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		writeOK(w)
	})
	return a.withJSONErrors(mux)
}

// limitBody limits the size of request bodies. RestoreSnapshot is exempt, but each of its messages is still limited.
func limitBody(next http.Handler) http.Handler {
	limited := http.MaxBytesHandler(next, maxBody)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == slipwayv1connect.ClusterServiceRestoreSnapshotProcedure {
			next.ServeHTTP(w, r)
			return
		}
		limited.ServeHTTP(w, r)
	})
}

// requireTokenForLargeBody refuses a request of large or unknown size without reading it, unless it has a valid
// token.
func (a *API) requireTokenForLargeBody(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength < 0 || r.ContentLength > smallBody {
			if err := a.cfg.Auth.Known(r); err != nil {
				a.refuse(w, r, err)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

func writeOK(w http.ResponseWriter) { _, _ = w.Write([]byte("ok\n")) } // the client may be gone

// Serve serves the API on ln, over HTTP/1.1 and HTTP/2, until ctx ends. Calls in flight then have one second to
// finish. Long polls return immediately if Run has already stopped.
func (a *API) Serve(ctx context.Context, ln net.Listener) error {
	srv := &http.Server{
		Handler:           a.Handler(),
		ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout:       time.Minute,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    maxHeaders,
		Protocols:         new(http.Protocols),
		ErrorLog:          slog.NewLogLogger(a.cfg.Log.Handler(), slog.LevelInfo), // the default would block on standard error
	}
	srv.Protocols.SetHTTP1(true)
	srv.Protocols.SetHTTP2(true) // if ln is a TLS listener
	srv.Protocols.SetUnencryptedHTTP2(true)
	if err := lifecycle.Serve(ctx, srv, ln, shutdownGrace); err != nil {
		return ci.Errorf(ci.Unavailable, "cannot serve the API on %s: %w", ln.Addr(), err)
	}
	return nil
}
