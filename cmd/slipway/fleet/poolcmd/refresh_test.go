package poolcmd

import (
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestRefreshNeedsAWorkingHost(t *testing.T) {
	failure := []*pb.ScaleDecision{{At: timestamppb.Now(), Failed: true}}
	for name, tc := range map[string]struct {
		minimum             int32
		hosts               []*pb.ScaledHost
		earlier             []*pb.ScaleDecision
		works, waits, fails bool
	}{
		"no host is needed":         {},
		"a replacement works":       {minimum: 1, works: true},
		"no host is left":           {minimum: 1, fails: true},
		"only the old host is left": {minimum: 1, hosts: []*pb.ScaledHost{{Outdated: true}}, fails: true},
		"another host is starting":  {minimum: 1, hosts: []*pb.ScaledHost{{State: "starting"}}, waits: true},
		"the failure is older":      {minimum: 1, earlier: failure, waits: true},
	} {
		t.Run(name, func(t *testing.T) {
			settings := &pb.ScaleSettings{Min: new(tc.minimum), Max: new(int32(3))}
			g := &pb.ScaleGroup{Settings: settings, Hosts: tc.hosts, Decisions: failure, Problem: "its agent did not join"}
			progress, err := refreshProgress(g, []*pb.ScaleGroup{{Decisions: tc.earlier}}, tc.works)
			if (progress != "") != tc.waits || (err != nil) != tc.fails {
				t.Errorf("got %q and error %v", progress, err)
			}
		})
	}
}
