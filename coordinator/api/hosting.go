package api

import (
	"net/http"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/spec"
)

// mountHosting mounts the hosting services and returns their names for reflection.
func (a *API) mountHosting(mux *http.ServeMux, opts []connect.HandlerOption) []string {
	mux.Handle(slipwayv1connect.NewEnvironmentServiceHandler(slipwayv1connect.UnimplementedEnvironmentServiceHandler{}, opts...))
	mux.Handle(slipwayv1connect.NewHostingServiceHandler(slipwayv1connect.UnimplementedHostingServiceHandler{}, opts...))
	mux.Handle(slipwayv1connect.NewDeployServiceHandler(slipwayv1connect.UnimplementedDeployServiceHandler{}, opts...))
	mux.Handle(slipwayv1connect.NewSandboxServiceHandler(slipwayv1connect.UnimplementedSandboxServiceHandler{}, opts...))
	mux.Handle("GET /schemas/service.v1.json", serveSchema(spec.ServiceSchema))
	return []string{
		slipwayv1connect.EnvironmentServiceName, slipwayv1connect.HostingServiceName,
		slipwayv1connect.DeployServiceName, slipwayv1connect.SandboxServiceName,
	}
}
