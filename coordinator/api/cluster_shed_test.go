package api

import (
	"context"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestShedderRefusesOnlyWhenBusyAndStarved(t *testing.T) {
	t.Parallel()
	submit := connect.NewRequest(&pb.SubmitRunRequest{})
	for name, c := range map[string]struct {
		active  int64
		delay   time.Duration
		req     connect.AnyRequest
		refused bool
	}{
		"busy":             {10 * shedAbove, 0, submit, false},
		"starved":          {shedAbove - 1, time.Second, submit, false},
		"busy and starved": {shedAbove, time.Second, submit, true},
		"long poll":        {shedAbove, time.Second, connect.NewRequest(&pb.ReadLogRequest{WaitSeconds: 5}), false},
	} {
		s, served := &shedder{delay: func() time.Duration { return c.delay }}, false
		s.active.Store(c.active)
		_, err := s.wrap(func(context.Context, connect.AnyRequest) (connect.AnyResponse, error) {
			served = true
			return connect.NewResponse(&pb.SubmitRunResponse{}), nil
		})(t.Context(), c.req)
		if served == c.refused || (wire.RetryAfter(err) > 0) != c.refused || s.active.Load() != c.active {
			t.Errorf("%s: served %t, error %v, %d calls active", name, served, err, s.active.Load())
		}
	}
}
