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
	r, err = a.until(ctx, r, wait, enough)
	if err != nil {
		return nil, err
	}
	if pace := min(pace(r), wait); !req.GetFinal() && pace > 0 && r.Index > after && after > 0 {
		if r, err = a.until(ctx, r, pace, over); err != nil {
			return nil, err
		}
	}
	return &pb.WatchRunResponse{Run: a.render(ctx, a.cfg.Store.View(), r), Index: index(r), Changed: r.Index > after}, nil
}

// pace is how long a change of a large run may wait for others that come with
// it: an answer has all steps, so one for each change would cost a run the
// square of its steps. A run of ordinary size is answered for at once.
func pace(r *ci.Run) time.Duration {
	const ordinary, most = 20, 200 * time.Millisecond
	if len(r.Steps) <= ordinary {
		return 0
	}
	return min(time.Duration(len(r.Steps))*time.Millisecond, most)
}

func over(r *ci.Run) bool { return r.State.Terminal() }

// until waits until a run meets a condition, at most for wait, and returns the
// run as it is then.
func (a *API) until(ctx context.Context, r *ci.Run, wait time.Duration, met func(*ci.Run) bool) (*ci.Run, error) {
	late := time.NewTimer(wait)
	defer late.Stop()
	for over := wait <= 0; ; {
		changed, release := a.changes.of(r.ID)
		now, err := a.again(ctx, r)
		if err != nil || over || met(now) || a.changes.over() {
			release()
			return now, err
		}
		r = now
		select {
		case <-ctx.Done():
			err = ci.Errorf(ci.Canceled, "stopped waiting for run %s: %w", r.ID, ctx.Err())
		case <-late.C:
			over = true
		case <-changed:
		}
		release()
		if err != nil {
			return nil, err
		}
	}
}

// seconds turns a wait of a request into a duration within what is allowed.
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

// bounded reads a limit; 0 is the default.
func bounded(n int32, preset, most int) (int, error) {
	switch {
	case n == 0:
		return preset, nil
	case n < 0 || int(n) > most:
		return 0, ci.FieldErrorf(ci.Invalid, "limit", "the limit %d is not between 1 and %d", n, most)
	}
	return int(n), nil
}
