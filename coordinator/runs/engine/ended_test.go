package engine

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestMissingFilesUseNoRetryRule(t *testing.T) {
	t.Parallel()
	def := &ci.Step{Retry: []ci.RetryRule{{On: []ci.Reason{ci.ReasonExitCode}, Limit: 1}}}
	for name, c := range map[string]struct {
		unavailable int
		last        ci.Attempt
		again       bool
	}{
		"the last free try":        {maxUnavailable - 1, ci.Attempt{State: ci.AttemptRejected, Reason: ci.ReasonFilesUnavailable}, true},
		"the host never uploads":   {maxUnavailable, ci.Attempt{State: ci.AttemptRejected, Reason: ci.ReasonFilesUnavailable}, false},
		"the files are lost":       {0, ci.Attempt{State: ci.AttemptRejected, Reason: ci.ReasonFilesLost}, false},
		"the rule is still unused": {maxUnavailable, ci.Attempt{State: ci.AttemptFailed, Reason: ci.ReasonExitCode}, true},
	} {
		s := &ci.StepRun{}
		for range c.unavailable {
			s.Attempts = append(s.Attempts, &ci.Attempt{State: ci.AttemptRejected, Reason: ci.ReasonFilesUnavailable})
		}
		s.Attempts = append(s.Attempts, &c.last)
		got := planRetry(def, s).again
		if got != c.again {
			t.Errorf("%s: the step is queued again: %t", name, got)
		}
	}
}
