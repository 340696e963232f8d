package api

import (
	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// mountViews adds the web UI and the services that it is built on.
func (a *API) mountViews(mux *serviceMux, opts []connect.HandlerOption) {
	mux.mount(slipwayv1connect.NewLogServiceHandler(logService{a}, opts...))
	mux.mount(slipwayv1connect.NewWorkflowServiceHandler(workflowService{a}, opts...))
	mux.mount(slipwayv1connect.NewDashboardServiceHandler(dashboardService{a}, opts...))
	mux.mount(slipwayv1connect.NewSearchServiceHandler(searchService{a}, opts...))
	mux.mount(slipwayv1connect.NewUsageServiceHandler(usageService{a}, opts...))
	mux.mount(slipwayv1connect.NewBadgeServiceHandler(badgeService{a}, opts...))
	mux.mount(slipwayv1connect.NewActionsServiceHandler(actionsService{a}, opts...))
	mux.mount(slipwayv1connect.NewImageMirrorServiceHandler(mirrorService{a}, opts...))
	mux.HandleFunc("GET "+badgePath+"{file}", a.serveBadge)
	mux.HandleFunc("GET "+logDownloadPath, logService{a}.download)
	mux.Handle("/", a.cfg.Web)
}
