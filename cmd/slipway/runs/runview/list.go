package runview

import (
	"context"

	"google.golang.org/protobuf/proto"

	slipway "github.com/slipway-ci/slipway/client"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// ListRuns returns the first page that has a run, or the empty last page. The server limits the time of each search in
// the archive, so an empty page with a cursor does not mean that there is no run.
func ListRuns(ctx context.Context, cl *slipway.Client, req *pb.ListRunsRequest) (*pb.ListRunsResponse, error) {
	req = proto.CloneOf(req)
	for {
		res, err := cl.Runs().ListRuns(ctx, req)
		if err != nil || len(res.GetRuns()) > 0 || res.GetNext() == "" {
			return res, err
		}
		req.Before = res.GetNext()
	}
}
