package statuscmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// rateLimitsTimeout bounds the wait for the leader, which the rest of the status does not need.
const rateLimitsTimeout = 2 * time.Second

// readRateLimits leaves the limits out if the cluster has no leader.
func (r *Report) readRateLimits(ctx context.Context, cl *slipway.Client) {
	if !r.Everything && len(r.Links) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, rateLimitsTimeout)
	defer cancel()
	res, _ := slipway.Service(cl, slipwayv1connect.NewRateLimitServiceClient).ListRateLimits(ctx, &pb.ListRateLimitsRequest{})
	for _, limit := range res.GetRateLimits() {
		shares := func(link *pb.Repo) bool { return slices.Contains(limit.GetRepos(), link.GetId()) }
		if r.Everything || slices.ContainsFunc(r.Links, shares) {
			r.RateLimits = append(r.RateLimits, limit)
		}
	}
}

func (p *page) rateLimits() {
	for _, limit := range p.RateLimits {
		fmt.Fprintf(p, "Rate limit of %s: %d of %d requests and %d of %d writes left this hour\n",
			render.Text(limit.GetName()), limit.GetRequestsLeft(), limit.GetRequests(), limit.GetWritesLeft(), limit.GetWrites())
		if limit.GetWarning() != "" {
			fmt.Fprintln(p, p.style.Red("warning:"), render.Text(limit.GetWarning()))
		}
	}
}
