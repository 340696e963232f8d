package dispatch

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestAgentLearnsThatItIsAhead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &Service{cfg: Config{Store: state.New()}}
		err := s.catchUp(t.Context(), &stream{}, &pb.SetIndex{Epoch: 3, Applied: 40})
		if ci.KindOf(err) != ci.Unavailable || !strings.Contains(err.Error(), "has seen epoch 3, index 40") {
			t.Errorf("got %v", err)
		}
	})
}
