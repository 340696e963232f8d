package api

import (
	"cmp"
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// mountHosting mounts the hosting services.
func (a *API) mountHosting(mux *serviceMux, opts []connect.HandlerOption) {
	mux.mount(slipwayv1connect.NewEnvironmentServiceHandler(environmentService{a}, opts...))
	mux.mount(slipwayv1connect.NewHostingServiceHandler(hostingService{a}, opts...))
	mux.mount(slipwayv1connect.NewDeployServiceHandler(deployService{a}, opts...))
	mux.mount(slipwayv1connect.NewSandboxServiceHandler(sandboxService{a}, opts...))
	mux.mount(slipwayv1connect.NewReleaseServiceHandler(releaseService{a}, opts...))
	mux.mount(slipwayv1connect.NewSourceServiceHandler(sourceService{a}, opts...))
	mux.mount(slipwayv1connect.NewProcessServiceHandler(processService{a}, opts...))
	mux.mount(slipwayv1connect.NewConsoleServiceHandler(consoleService{a}, opts...))
	mux.mount(slipwayv1connect.NewPromotionServiceHandler(promotionService{a}, opts...))
	mux.mount(slipwayv1connect.NewImageServiceHandler(imageService{API: a}, opts...))
	mux.mount(slipwayv1connect.NewResourceServiceHandler(resourceService{a}, opts...))
	mux.mount(slipwayv1connect.NewAWSCheckServiceHandler(awsCheckService{a}, opts...))
	mux.mount(slipwayv1connect.NewMetricsServiceHandler(metricsService{a}, opts...))
	mux.mount(slipwayv1connect.NewForwardServiceHandler(forwardService{consoleService{a}}, opts...))
	mux.mount(slipwayv1connect.NewStepLogServiceHandler(stepLogService{a}, opts...))
	mux.mount(slipwayv1connect.NewStepShellServiceHandler(shellService{a}, opts...))
	mux.mount(slipwayv1connect.NewBackupServiceHandler(backupService{a}, opts...))
	mux.mount(slipwayv1connect.NewVolumeServiceHandler(backupService{a}, opts...))
	mux.mount(slipwayv1connect.NewOverviewServiceHandler(overviewService{a}, opts...))
	mux.Handle("GET /schemas/service.v1.json", serveSchema(spec.ServiceSchema))
}

// tenantScope returns a filter for the tenant that a request names, or for all that the caller knows.
func (a *API) tenantScope(ctx context.Context, name string) (func(ci.TenantID) bool, error) {
	if name == "" {
		return a.cfg.Caller(ctx).knows, nil
	}
	t, err := a.tenant(ctx, name)
	if err != nil {
		return nil, err
	}
	return func(id ci.TenantID) bool { return id == t.ID }, nil
}

// findServiceName resolves and authorizes a service's name. An empty name is the caller's
// only service.
func (a *API) findServiceName(ctx context.Context, v *state.View, tenant, name string) (string, ci.TenantID, error) {
	in, err := a.tenantScope(ctx, tenant)
	if err != nil {
		return "", "", err
	}
	if name == "" {
		switch known := serviceNames(v, in); len(known) {
		case 0:
			return "", "", ci.FieldErrorf(ci.NotFound, "service", "there are no services yet; start one with `slipway deploy`")
		case 1:
			name = known[0]
		default:
			return "", "", ci.FieldErrorf(ci.Invalid, "service", "choose a service with --service: %s", names(known))
		}
	}
	owner := v.ServiceOwner(name)
	if owner == "" || !in(owner) {
		return "", "", ci.FieldErrorf(ci.NotFound, "service", "there is no service %q; there are %s", ci.Cut(name, maxName), names(serviceNames(v, in)))
	}
	return name, owner, cmp.Or(a.cfg.Caller(ctx).authorize(owner), state.CheckNotCompanion(service.Key{Service: name}))
}

// serviceNames returns the names of the deployed services in scope. If there are none, it
// returns those that only have releases.
func serviceNames(v *state.View, in func(ci.TenantID) bool) []string {
	var deployed, released []string
	for _, t := range v.Tenants() {
		if !in(t.ID) {
			continue
		}
		released = append(released, state.ActiveServiceNames(v, t.ID)...)
		for _, s := range v.ServicesOf(t.ID) {
			deployed = append(deployed, s.Key.Owner().Service)
		}
	}
	if len(deployed) == 0 {
		deployed = released
	}
	slices.Sort(deployed)
	return slices.Compact(deployed)
}

// serviceRequest names a service in an environment. It may also have GetSandbox.
type serviceRequest interface {
	GetEnvironment() string
	GetService() string
	GetTenant() string
}

// findService returns the service or sandbox that a request names, if the caller may use it.
func (a *API) findService(ctx context.Context, v *state.View, req serviceRequest) (*service.Service, error) {
	requested := service.Key{Service: req.GetService()}
	name, _, err := a.findServiceName(ctx, v, req.GetTenant(), requested.Owner().Service)
	if err = cmp.Or(err, checkCompanionCall(req)); err != nil {
		return nil, err
	}
	if requested.Resource() != "" {
		name = service.Key{Service: name}.Companion(ci.Cut(requested.Resource(), maxName)).Service
	}
	if _, err := findEnvironment(v, req.GetEnvironment()); err != nil {
		return nil, err
	}
	key := service.Key{Environment: req.GetEnvironment(), Service: name}
	if r, ok := req.(interface{ GetSandbox() string }); ok {
		key.Sandbox = r.GetSandbox()
	}
	if s := v.Service(key); s != nil {
		return s, nil
	}
	var sandboxes []string
	for _, s := range v.ServicesOf(v.ServiceOwner(name)) {
		if s.Key.Environment == key.Environment && s.Key.Service == name && s.Key.Sandbox != "" {
			sandboxes = append(sandboxes, s.Key.Sandbox)
		}
	}
	switch {
	case key.Sandbox != "":
		return nil, ci.FieldErrorf(ci.NotFound, "sandbox", "service %s has no sandbox %q in %s; there are %s", name, ci.Cut(key.Sandbox, maxName), key.Environment, names(sandboxes))
	case len(sandboxes) > 0:
		return nil, ci.FieldErrorf(ci.NotFound, "sandbox", "service %s has only sandboxes in %s; choose one with --sandbox: %s", name, key.Environment, names(sandboxes))
	}
	return nil, ci.FieldErrorf(ci.NotFound, "service", "service %s is not deployed in %s", name, key.Environment)
}

// pollRequest is a long poll; see hosting.proto.
type pollRequest interface {
	GetVersion() string
	GetWaitSeconds() float64
}

// pollView renders a response once its version differs from the request's, or the wait has
// ended. The version is a hash of the response, so it means the same on every coordinator
// and reveals nothing about other tenants.
func pollView[T proto.Message](ctx context.Context, a *API, req pollRequest, render func(*state.View) (T, error)) (res T, version string, err error) {
	const minPause, idleFactor = 20 * time.Millisecond, 20
	waiting, cancel := context.WithTimeout(ctx, seconds(req.GetWaitSeconds()))
	defer cancel()
	for {
		changed, began := a.changes.ofTables(), time.Now()
		if res, err = render(a.cfg.Store.View()); err != nil {
			return res, "", err
		}
		raw, err := proto.MarshalOptions{Deterministic: true}.Marshal(res)
		version = id.Hash(string(raw))[:16]
		if err != nil || version != req.GetVersion() || waiting.Err() != nil || a.changes.isStopped() {
			return res, version, err
		}
		// Other services change too. The pause bounds the CPU that one waiting caller uses.
		pause := time.NewTimer(max(minPause, idleFactor*time.Since(began)))
		select {
		case <-pause.C:
		case <-waiting.Done():
			pause.Stop()
		}
		select {
		case <-changed:
		case <-waiting.Done():
		}
	}
}
