package wire

import (
	"cmp"
	"strings"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// runFailure describes the step that failed first, or returns nil.
func runFailure(r *ci.Run) *pb.RunFailure {
	var first *ci.StepRun
	var count int32
	for _, s := range r.Steps {
		if !s.State.Failing() {
			continue
		}
		count++
		if first == nil || s.FinishedAt.Before(first.FinishedAt) {
			first = s
		}
	}
	if first == nil {
		return nil
	}
	message, _, _ := strings.Cut(ci.RedactLogin(first.Message, r.Source.Repo), "\n")
	return &pb.RunFailure{
		Step: first.ID, Reason: cmp.Or(string(first.Reason), string(first.State)), Message: ci.Cut(message, 200), OtherSteps: count - 1,
	}
}
