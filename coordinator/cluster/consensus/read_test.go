package consensus

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestCutOffLeaderCannotCatchUp(t *testing.T) {
	t.Parallel()
	g, _ := three(t, true)
	old := g.leader(t)
	await(t, "a connected leader is current", func() bool { return old.node.CatchUp(soon(t)) == nil })
	term := old.node.raft.CurrentTerm()
	g.link(false, old)
	g.without(old).leader(t).propose(t, "later")
	if old.node.CatchUp(soon(t)) == nil {
		t.Error("a replaced leader reports that it is current")
	}
	// A leader that was paused asks this before it notices its successor.
	if old.node.confirmTerm(soon(t), term, old.node.Others(), 1) {
		t.Error("the other members confirm a term that has ended")
	}
}

func TestUnconfirmedVoters(t *testing.T) {
	t.Parallel()
	servers := []raft.Server{{ID: "a"}, {ID: "new", Suffrage: raft.Nonvoter}, {ID: "b"}, {ID: "c"}, {ID: "d"}, {ID: "e"}}
	for name, tt := range map[string]struct {
		servers int
		reader  *pb.ReadBarrier
		others  string
		needed  int
	}{
		"only voter":               {servers: 2},
		"leader of three":          {servers: 4, others: "bc", needed: 1},
		"follower of three":        {servers: 4, reader: &pb.ReadBarrier{Node: "b", Term: 7}, others: "c"},
		"follower in a later term": {servers: 4, reader: &pb.ReadBarrier{Node: "b", Term: 8}, others: "bc", needed: 1},
		"follower without a vote":  {servers: 4, reader: &pb.ReadBarrier{Node: "new", Term: 7}, others: "bc", needed: 1},
		"follower of five":         {servers: 6, reader: &pb.ReadBarrier{Node: "b", Term: 7}, others: "cde", needed: 1},
		"after a shutdown":         {needed: 1},
	} {
		others, needed := unconfirmedVoters(servers[:tt.servers], "a", 7, tt.reader)
		if strings.Join(others, "") != tt.others || needed != tt.needed {
			t.Errorf("%s: needs %d of %v", name, needed, others)
		}
	}
}
