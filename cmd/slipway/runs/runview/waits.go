package runview

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// waitInterval is how long a step waits before its reason is printed, and how often that reason is read again.
const waitInterval = 3 * time.Second

// explainWaits prints why steps have not started, until ctx ends. It polls, because a reason
// changes without a change of the run, which is all that a watch reports.
func (f *follower) explainWaits(ctx context.Context, get func(context.Context) (*pb.Run, error)) {
	ticker := time.NewTicker(waitInterval)
	defer ticker.Stop()
	printed := map[string]string{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if !f.waiting.Load() {
			continue
		}
		run, err := get(ctx)
		if err != nil || !f.waiting.Load() { // the watch reports errors
			continue
		}
		for _, s := range run.GetSteps() {
			w := s.GetWaitReason()
			text := render.OneLine(w.GetMessage()) + Because("", w.GetDetail())
			key := text
			if w.GetCode() == string(ci.WaitBackoff) { // its message counts down
				key = w.GetCode()
			}
			if w != nil && key != printed[s.GetId()] {
				f.screen.line(f.prefix(s.GetId()) + "waits: " + text)
			}
			printed[s.GetId()] = key
		}
	}
}

func isWaiting(s *pb.Step) bool {
	state := ci.StepState(s.GetState())
	return state == ci.StepPending || state == ci.StepQueued
}
