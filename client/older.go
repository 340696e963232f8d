package client

import (
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/shared/ci"
)

// firstServices are the API services that every coordinator has.
var firstServices = []string{"RunService", "AdminService", "ClusterService", "EventService", "IdentityService"}

// tooOld explains the plain 404 with which a coordinator, or the leader that it
// forwards to, answers a service that was added after its release, and its refusal
// of no_cache or of the agent filter. It returns nil for any other error.
func tooOld(server, procedure string, err error) error {
	if connect.CodeOf(err) == connect.CodeInvalidArgument && strings.Contains(err.Error(), `unknown field "noCache"`) {
		return ci.Errorf(ci.Unsupported, "the server at %s does not support runs without the cache: upgrade all coordinators", server)
	}
	if connect.CodeOf(err) == connect.CodeInvalidArgument && strings.Contains(err.Error(), `unknown field "agent"`) {
		return ci.Errorf(ci.Unsupported, "the server at %s cannot list runs by agent: upgrade all coordinators", server)
	}
	if connect.CodeOf(err) == connect.CodeInvalidArgument && strings.Contains(err.Error(), `unknown field "leaveOut`) {
		return ci.Errorf(ci.Unsupported, "the server at %s cannot leave out these jobs: upgrade all coordinators", server)
	}
	method := strings.TrimPrefix(procedure, "/slipway.v1.")
	service, _, _ := strings.Cut(method, "/")
	if connect.CodeOf(err) != connect.CodeUnimplemented || connect.IsWireError(err) || slices.Contains(firstServices, service) {
		return nil
	}
	return ci.Errorf(ci.Unsupported, "the server at %s does not support %s: upgrade all coordinators, or check that the URL is a coordinator's API", server, method)
}
