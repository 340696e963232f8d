package runview

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestExplainWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		f := &follower{Options: Options{Waits: true}, screen: NewScreen(&out, false), seen: map[string]string{}}
		run := func(state string, w *pb.WaitReason) *pb.Run {
			return &pb.Run{Steps: []*pb.Step{{Id: "s", State: state, WaitReason: w}}}
		}
		quota := &pb.WaitReason{Code: "tenant_quota", Message: "over quota", Detail: "1 CPU"}
		answers := []*pb.WaitReason{
			quota, nil, quota,
			{Code: "no_agent_matches", Message: "no agent"},
			{Code: "backoff", Message: "in 9s"},
			{Code: "backoff", Message: "in 6s"},
		}
		f.show(t.Context(), run("queued", answers[3]))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start, calls := time.Now(), 0
		f.explainWaits(ctx, func(context.Context) (*pb.Run, error) {
			if calls++; time.Since(start) != time.Duration(calls)*waitInterval {
				t.Errorf("call %d after %s", calls, time.Since(start))
			}
			if calls > len(answers) { // the step starts while the answer is under way
				f.show(ctx, run("preparing", nil))
				return run("queued", quota), nil
			}
			if answers[calls-1] == nil {
				return nil, errors.New("unavailable")
			}
			return run("queued", answers[calls-1]), nil
		})
		const want = "s | waits: over quota (1 CPU)\ns | waits: no agent\ns | waits: in 9s\n"
		if out.String() != want || calls != len(answers)+1 {
			t.Errorf("after %d calls:\n%s", calls, &out)
		}
	})
}
