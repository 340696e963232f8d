package expr

import (
	"strconv"

	"github.com/slipway-ci/slipway/shared/ci"
)

// eventOf returns the event that a run's workflow sees, or nil. A try imitates one.
func eventOf(run *ci.Run) *ci.Trigger {
	if run.Try == nil {
		return run.Trigger
	}
	imitated := &ci.Trigger{Event: run.Try.Event, Dir: run.Dir}
	if imitated.Event == ci.OnPullRequest {
		imitated.BaseBranch = run.Try.BaseBranch
	}
	return imitated
}

// triggerEnv returns the variables that describe the event of a triggered run. They
// travel in the step's environment, which agents of every version pass on.
func triggerEnv(run *ci.Run) map[string]string {
	t := eventOf(run)
	if t == nil {
		return nil
	}
	env := map[string]string{
		"SLIPWAY_EVENT": string(t.Event), "SLIPWAY_REPO_DIR": "./" + t.Dir,
		"SLIPWAY_BASE_BRANCH": t.BaseBranch, "SLIPWAY_UPSTREAM_RUN": string(t.Upstream),
	}
	if run.Try != nil {
		env[ci.TryVariable] = "true"
	}
	if t.PullRequest != 0 && ci.IsMergeTestRef(run.Source.Ref) { // for other runs, the agent reads the number from the ref
		env["SLIPWAY_PR"] = strconv.Itoa(t.PullRequest)
	}
	if p := t.Promotion; p != nil {
		env["SLIPWAY_SERVICE"], env["SLIPWAY_SERVICE_URL"], env["SLIPWAY_ROLLBACK"] = p.Service, p.URL, strconv.FormatBool(p.Rollback)
		env["SLIPWAY_RELEASE"], env["SLIPWAY_RELEASE_IMAGE"] = p.Release, p.Image
	}
	return env
}
