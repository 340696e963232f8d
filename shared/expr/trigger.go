package expr

import (
	"strconv"

	"github.com/slipway-ci/slipway/shared/ci"
)

// triggerEnv returns the variables that describe the event of a triggered run. They
// travel in the step's environment, which agents of every version pass on.
func triggerEnv(t *ci.Trigger) map[string]string {
	if t == nil {
		return nil
	}
	env := map[string]string{
		"SLIPWAY_EVENT": string(t.Event), "SLIPWAY_REPO_DIR": "./" + t.Dir,
		"SLIPWAY_PULL_REQUEST": "", "SLIPWAY_BASE_BRANCH": t.BaseBranch, "SLIPWAY_UPSTREAM_RUN": string(t.Upstream),
	}
	if t.PullRequest != 0 {
		env["SLIPWAY_PULL_REQUEST"] = strconv.Itoa(t.PullRequest)
	}
	return env
}
