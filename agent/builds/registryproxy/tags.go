package registryproxy

import (
	"context"
	"net"
	"net/http"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
)

type callAboutTags = orders.Call[orders.TagRequest, orders.TagResponse]

func tagCall(r *http.Request) (call callAboutTags, ok bool) {
	for _, call := range []callAboutTags{orders.ClaimTag, orders.SettleTag} {
		if r.Method == http.MethodPost && r.URL.Path == call.Path() {
			return call, true
		}
	}
	return call, false
}

// serveTags forwards a builder's call about the tags of its run.
func (e *Endpoint) serveTags(w http.ResponseWriter, r *http.Request, call callAboutTags, ask orders.Ask) {
	access, known := e.authenticate(r)
	// A script has the login too, but not the socket, and must not choose the images of other steps.
	_, onSocket := r.Context().Value(http.LocalAddrContextKey).(*net.UnixAddr)
	if !known || access.kind != "attempt" || !onSocket {
		refuse(w, http.StatusForbidden, "DENIED", "only a build step may resolve the tags of its run")
		return
	}
	call.Serve(w, r, func(ctx context.Context, request orders.TagRequest) (orders.TagResponse, error) {
		request.Attempt = ci.AttemptID(access.id)
		return call.Do(ctx, ask, request)
	})
}
