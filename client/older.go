package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"
)

// firstServices are the API services that every coordinator has.
var firstServices = []string{"RunService", "AdminService", "ClusterService", "EventService", "IdentityService"}

// tooOld explains the plain 404 with which a coordinator, or the leader that it forwards to, answers a service that was
// added after its release. It returns nil for any other error.
func tooOld(server, procedure string, err error) error {
	method := strings.TrimPrefix(procedure, "/slipway.v1.")
	service, _, _ := strings.Cut(method, "/")
	if connect.CodeOf(err) != connect.CodeUnimplemented || connect.IsWireError(err) || slices.Contains(firstServices, service) {
		return nil
	}
	return ci.Errorf(ci.Unsupported, "the server at %s does not support %s: upgrade all coordinators, or check that the URL is a coordinator's API", server, method)
}

// leaderProbe is a procedure that 0.8.0 has added, and that a follower forwards to its leader.
const leaderProbe = slipwayv1connect.PlanServicePlanChangesProcedure

// probeResult is what a client knows about one server.
type probeResult struct {
	tried  chan struct{} // closed when the first probe has ended
	passed atomic.Bool
}

// roundTripIfSupported sends a call, unless it is a change and the leader is older than 0.8.0. Such a leader would
// ignore the fields that it does not know, such as a dry run. Reads cost no probe, and serve to prepare its upgrade.
func (c *Client) roundTripIfSupported(server string, call *http.Request, procedure string) (*http.Response, error) {
	method := rpc.Lookup(procedure)
	if method.AnyCoordinator || method.Idempotency != descriptorpb.MethodOptions_IDEMPOTENCY_UNKNOWN {
		return c.transport.RoundTrip(call)
	}
	failure, err := c.checkRelease(call.Context(), server)
	if failure == nil && err == nil {
		return c.transport.RoundTrip(call)
	}
	if call.Body != nil {
		_ = call.Body.Close() // as RoundTrip does
	}
	return failure, err
}

// checkRelease probes a server until it has passed once. Concurrent first calls share a probe.
func (c *Client) checkRelease(ctx context.Context, server string) (failure *http.Response, err error) {
	stored, known := c.probes.LoadOrStore(server, &probeResult{tried: make(chan struct{})})
	result := stored.(*probeResult)
	if known {
		select {
		case <-result.tried:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	} else {
		defer close(result.tried)
	}
	if result.passed.Load() {
		return nil, nil
	}
	failure, err = c.probe(ctx, server)
	if failure == nil && err == nil {
		result.passed.Store(true)
	}
	return failure, err
}

// probe returns an error if a server is a coordinator without leaderProbe, because no response names the release.
// A handler refuses the probe's media type before it authenticates the caller or does anything else.
//
// failure is the response of a server that cannot answer, for example without a leader. It stands for that of the call.
func (c *Client) probe(ctx context.Context, server string) (failure *http.Response, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimRight(server, "/")+leaderProbe, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/x-slipway-probe")
	res, err := c.transport.RoundTrip(req)
	if err != nil || res.StatusCode >= http.StatusInternalServerError {
		return res, err
	}
	defer res.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(res.Body, 64<<10)) // lets the call use the same connection
	isCoordinator := res.Header.Get(headerIndex) != ""
	if isCoordinator && res.StatusCode == http.StatusNotFound {
		return nil, connect.NewWireError(connect.CodeUnimplemented, fmt.Errorf(
			"the server at %s, or its leader, is older than 0.8.0; use a client of its version, and %s", server, ci.UpgradeRemedy))
	}
	return nil, nil
}
