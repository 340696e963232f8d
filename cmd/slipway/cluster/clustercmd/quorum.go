package clustercmd

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	slipway "github.com/slipway-ci/slipway/client"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

const noLeader = "the cluster has no leader: start a majority of the coordinators; `slipway cluster status` names those that do not answer"

// serviceWithLeader returns the service of a member that has a leader. Streams do not fail over, so a unary
// call selects the member first.
func serviceWithLeader(ctx context.Context, cl *slipway.Client) (slipwayv1connect.ClusterServiceClient, error) {
	leaderless := false
	requireLeader := connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			res, err := next(ctx, req)
			if err != nil {
				return nil, err
			}
			status, ok := res.Any().(*pb.GetClusterResponse)
			if ok && status.GetLeader() == "" {
				leaderless = true
				return nil, connect.NewWireError(connect.CodeUnavailable, errors.New(noLeader))
			}
			return res, nil
		}
	})
	cluster := slipway.Service(cl, func(h connect.HTTPClient, url string, opts ...connect.ClientOption) slipwayv1connect.ClusterServiceClient {
		return slipwayv1connect.NewClusterServiceClient(h, url, append(opts, connect.WithInterceptors(requireLeader))...)
	})
	_, err := cluster.GetCluster(ctx, &pb.GetClusterRequest{})
	if leaderless && errors.Is(err, context.DeadlineExceeded) {
		return nil, ci.Errorf(ci.Unavailable, noLeader)
	}
	return cluster, err
}
