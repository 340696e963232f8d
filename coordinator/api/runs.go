package api

import (
	"context"
	"strconv"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// GetRun returns a run.
func (a *API) GetRun(ctx context.Context, req *pb.GetRunRequest) (*pb.GetRunResponse, error) {
	v := a.cfg.Store.View()
	r, err := a.find(ctx, v, req.GetRun())
	if err != nil {
		return nil, err
	}
	m := a.render(ctx, v, r)
	if req.GetCriticalPath() {
		m.CriticalPath = a.criticalPath(ctx, v, r)
	}
	if req.GetExcerpts() {
		a.addExcerpts(ctx, r, m)
	}
	return &pb.GetRunResponse{Run: m, Index: index(r)}, nil
}

func index(r *ci.Run) string { return strconv.FormatUint(r.Index, 10) }

// WatchRun returns a run once it has changed after an index.
func (a *API) WatchRun(ctx context.Context, req *pb.WatchRunRequest) (*pb.WatchRunResponse, error) {
	after, err := number(req.GetIndex(), "index")
	if err != nil {
		return nil, err
	}
	r, err := a.find(ctx, a.cfg.Store.View(), req.GetRun())
	if err != nil {
		return nil, err
	}
	wait := seconds(req.GetWaitSeconds())
	enough := func(r *ci.Run) bool { return r.Index > after }
	if req.GetFinal() {
		enough = wire.Final
	}
	r, err = a.awaitRun(ctx, r, wait, enough)
	if err != nil {
		return nil, err
	}
	if delay := min(coalesceDelay(r), wait); !req.GetFinal() && delay > 0 && r.Index > after && after > 0 {
		if r, err = a.awaitRun(ctx, r, delay, isTerminal); err != nil {
			return nil, err
		}
	}
	res := &pb.WatchRunResponse{Run: a.render(ctx, a.cfg.Store.View(), r), Index: index(r), Changed: r.Index > after}
	if req.GetFinal() {
		return res, nil
	}
	return res, a.sent.omitKnown(res, req.GetKnownSteps())
}

// coalesceDelay returns how long WatchRun collects further changes of a large run. A response renders every step, so
// one response per change would have quadratic cost. Small runs have no delay.
func coalesceDelay(r *ci.Run) time.Duration {
	const ordinary, limit = 20, 200 * time.Millisecond
	if len(r.Steps) <= ordinary {
		return 0
	}
	return min(time.Duration(len(r.Steps))*time.Millisecond, limit)
}

func isTerminal(r *ci.Run) bool { return r.State.Terminal() }

// awaitRun waits until met is true of a run or wait has elapsed, and returns the run's latest version.
func (a *API) awaitRun(ctx context.Context, r *ci.Run, wait time.Duration, met func(*ci.Run) bool) (*ci.Run, error) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for expired := wait <= 0; ; {
		changed, release := a.changes.of(r.ID)
		now, err := a.reloadRun(ctx, r)
		if err != nil || expired || met(now) || a.changes.isStopped() {
			release()
			return now, err
		}
		r = now
		select {
		case <-ctx.Done():
			err = ci.Errorf(ci.Canceled, "stopped waiting for run %s: %w", r.ID, ctx.Err())
		case <-timer.C:
			expired = true
		case <-changed:
		}
		release()
		if err != nil {
			return nil, err
		}
	}
}

// seconds converts a request's wait to a duration of at most maxWait.
func seconds(s float64) time.Duration {
	return time.Duration(min(max(s, 0), maxWait.Seconds()) * float64(time.Second))
}

// number parses a cursor; empty is 0.
func number(text, field string) (uint64, error) {
	if text == "" {
		return 0, nil
	}
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0, ci.FieldErrorf(ci.Invalid, field, "%s %q did not come from an earlier response", field, text)
	}
	return n, nil
}

// bounded validates a request's limit, and returns preset for 0.
func bounded(n int32, preset, limit int) (int, error) {
	switch {
	case n == 0:
		return preset, nil
	case n < 0 || int(n) > limit:
		return 0, ci.FieldErrorf(ci.Invalid, "limit", "the limit %d is not between 1 and %d", n, limit)
	}
	return int(n), nil
}
