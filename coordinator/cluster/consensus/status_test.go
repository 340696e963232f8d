package consensus

import (
	"strings"
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestAddressConflicts(t *testing.T) {
	t.Parallel()
	members := []*pb.ClusterMember{{Node: "live", Address: "a:1", Answers: true}, {Node: "old", Address: "b:1"}}
	seen := []Seen{
		{ID: "old", Addr: "b:1"},
		{ID: "reinstalled", Addr: "b:1"},
		{ID: "removed", Addr: "b:1"},
		{ID: "outdated", Addr: "a:1"},
		{ID: "elsewhere", Addr: "c:1"},
	}
	got := addressConflicts(members, seen, func(id string) bool { return id == "removed" })
	if len(got) != 1 || !strings.Contains(got[0], "reinstalled cannot join") || !strings.Contains(got[0], "cluster remove old") {
		t.Errorf("got %q", got)
	}
}
