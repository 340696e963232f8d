package promotioncmd

import (
	"strings"
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestAnEnvironmentNamesOnlyOnePromotion(t *testing.T) {
	t.Parallel()
	for s, want := range map[selector]string{
		{verb: "show"}: "p-api", {verb: "approve"}: "there are 2 promotions to approve in prod",
		{verb: "approve", release: "r1"}: "p-web", {verb: "cancel", release: "r9"}: "there is no promotion to cancel",
	} {
		p, err := s.choose("prod", []*pb.Promotion{
			{Id: "p-sandbox", Sandbox: "pr-1"}, {Id: "p-api", Release: "r2"}, {Id: "p-web", Release: "r1"},
		})
		if err == nil && p.GetId() != want || err != nil && !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%+v: got %v, %v; want %s", s, p, err, want)
		}
	}
}
