package clustercmd

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	slipway "github.com/slipway-ci/slipway/client"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

type fakeMember struct {
	slipwayv1connect.UnimplementedClusterServiceHandler
	leader string
}

func (m fakeMember) GetCluster(context.Context, *pb.GetClusterRequest) (*pb.GetClusterResponse, error) {
	return &pb.GetClusterResponse{Leader: m.leader}, nil
}

func (m fakeMember) SaveSnapshot(_ context.Context, _ *pb.SaveSnapshotRequest, s *connect.ServerStream[pb.SaveSnapshotResponse]) error {
	return s.Send(&pb.SaveSnapshotResponse{Data: []byte(m.leader)})
}

func TestSnapshotUsesAMemberWithALeader(t *testing.T) {
	t.Parallel()
	start := func(leader string) *httptest.Server {
		_, handler := slipwayv1connect.NewClusterServiceHandler(fakeMember{leader: leader})
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		return server
	}
	open := func(servers ...string) (slipwayv1connect.ClusterServiceClient, error) {
		cl, err := slipway.New(slipway.Config{Servers: servers, Patience: time.Nanosecond})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		return serviceWithLeader(t.Context(), cl)
	}
	stale := start("")
	healthy := start("c3")
	dead := start("")
	dead.Close()

	_, err := open(dead.URL, stale.URL)
	if ci.KindOf(err) != ci.Unavailable || !strings.Contains(err.Error(), "no leader") {
		t.Errorf("without a quorum: %v", err)
	}
	cluster, err := open(stale.URL, dead.URL, healthy.URL)
	if err != nil {
		t.Fatal(err)
	}
	stream, err := cluster.SaveSnapshot(t.Context(), &pb.SaveSnapshotRequest{})
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	if !stream.Receive() || string(stream.Msg().GetData()) != "c3" {
		t.Errorf("the snapshot is not from the healthy member: %v", stream.Err())
	}
}
