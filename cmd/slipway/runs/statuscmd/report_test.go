package statuscmd

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestTheServersStateReplacesNewerRuns(t *testing.T) {
	t.Parallel()
	run := func(id, sha string) *pb.Run {
		return &pb.Run{Id: id, Sha: sha, Branch: "main", WorkflowKey: "ci", FinishedAt: timestamppb.Now()}
	}
	failed := run("2", "new")
	for name, c := range map[string]struct {
		state      *pb.BranchState
		head, want string
	}{
		"a repeat of an older commit": {&pb.BranchState{Branch: "main", WorkflowKey: "ci", Run: failed, Failure: failed}, "", "2"},
		"that commit is checked out":  {&pb.BranchState{Branch: "main", WorkflowKey: "ci", Run: failed}, "old", "3 2"},
		"a removed workflow":          {&pb.BranchState{Branch: "main", WorkflowKey: "ci", Removed: true}, "", ""},
		"another workflow's state":    {&pb.BranchState{Branch: "main", WorkflowKey: "lint", Run: failed}, "", "3"},
	} {
		var ids []string
		for _, shown := range withBranchStates([]*pb.Run{run("3", "old")}, []*pb.BranchState{c.state}, c.head) {
			ids = append(ids, shown.GetId())
		}
		if strings.Join(ids, " ") != c.want {
			t.Errorf("%s: got the runs %q, want %s", name, ids, c.want)
		}
	}
}
