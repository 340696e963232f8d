package supervisor

import (
	"testing"
	"testing/synctest"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

func TestRetryWithoutTheEarlierUploadFails(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		exit int
		want ci.Reason
	}{
		"the command succeeds": {0, ci.ReasonStepUpload},
		"the command fails":    {1, ci.ReasonExitCode},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, exits(c.exit))
				w.set = []wire.Assignment{assignment(func(a *wire.Assignment) { a.Step.Upload = &ci.Upload{Digest: "d"} })}
				w.runAgent()
				w.checkClean()
				final := w.final(wire.PhaseFinal)
				if final.Outcome != ci.AttemptFailed || final.Reason != c.want {
					t.Errorf("the attempt is %s (%s), want a failure with %s", final.Outcome, final.Reason, c.want)
				}
			})
		})
	}
}
