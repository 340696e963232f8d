package api

import (
	"context"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	// shedAbove is the number of concurrent calls that are always admitted.
	shedAbove = 64
	// shedDelay is the scheduling delay at which further calls are refused. Raft's
	// heartbeats pass through several goroutines, and each waits as long.
	shedDelay = 25 * time.Millisecond
)

// shedder refuses calls while the CPU is saturated, before the backlog delays Raft's
// heartbeats enough to cause an election. Long polls and streams are mostly idle and do not
// count, and ClusterService stays available to operators.
type shedder struct {
	active atomic.Int64
	delay  func() time.Duration
}

func newShedder() connect.UnaryInterceptorFunc { return (&shedder{delay: schedulingDelay}).wrap }

// schedulingDelay measures how long a runnable goroutine waits for a CPU.
func schedulingDelay() time.Duration {
	start := time.Now()
	runtime.Gosched()
	return time.Since(start)
}

func (s *shedder) wrap(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		poll, ok := req.Any().(interface{ GetWaitSeconds() float64 })
		if ok && poll.GetWaitSeconds() > 0 || strings.HasPrefix(req.Spec().Procedure, "/"+slipwayv1connect.ClusterServiceName+"/") {
			return next(ctx, req)
		}
		defer s.active.Add(-1)
		if s.active.Add(1) > shedAbove && s.delay() > shedDelay {
			return nil, wire.Later(ci.BackPressuref("this coordinator is overloaded; nothing was changed,"), time.Second)
		}
		return next(ctx, req)
	}
}
