package expr

import "github.com/slipway-ci/slipway/shared/ci"

// triggerEnv returns the variables that describe the event of a triggered run. They
// travel in the step's environment, which agents of every version pass on.
func triggerEnv(t *ci.Trigger) map[string]string {
	if t == nil {
		return nil
	}
	return map[string]string{
		"SLIPWAY_EVENT": string(t.Event), "SLIPWAY_REPO_DIR": "./" + t.Dir,
		"SLIPWAY_BASE_BRANCH": t.BaseBranch, "SLIPWAY_UPSTREAM_RUN": string(t.Upstream),
	}
}
