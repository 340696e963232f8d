package clustercmd

import (
	"regexp"
	"strings"
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestPrintTiming(t *testing.T) {
	t.Parallel()
	res := &pb.GetClusterResponse{
		Members: []*pb.ClusterMember{
			{Node: "n1", ClockOffsetSeconds: new(-0.001), FsyncSeconds: new(0.4021), CommitSeconds: new(0.41)},
			{Node: "n2", ClockOffsetSeconds: new(419.999), Problem: "certificate is not yet valid"},
			{Node: "older"},
		},
		AgentClocks: []*pb.AgentClock{{Name: "slow", ClockOffsetSeconds: new(-6.5)}},
	}
	for range maxAgentRows + 1 {
		res.AgentClocks = append(res.AgentClocks, &pb.AgentClock{Name: "good", ClockOffsetSeconds: new(0.0)})
	}
	var out strings.Builder
	err := printTiming(&out, res)
	if err != nil {
		t.Fatal(err)
	}
	got := regexp.MustCompile(" +").ReplaceAllString(out.String(), " ")
	want := `
ROLE NODE CLOCK FSYNC COMMIT
coordinator n1 0.0s 402.1ms 410.0ms
coordinator n2 +7m00s - -
coordinator older - - -
agent slow -6.5s - -
` + strings.Repeat("agent good 0.0s - -\n", maxAgentRows-1) + `and 2 more agents with no larger offset; -o json lists all
no answer from n2: certificate is not yet valid
`
	if got != want {
		t.Errorf("got%s\nwant%s", got, want)
	}
}
