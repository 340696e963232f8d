package actionsrunner

import (
	"maps"
	"os"

	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/actions/actioncache"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
)

// connect returns what the job gets from the cluster.
func connect(j *job, serverURL string) (from access, err error) {
	stored := map[string]string{}
	maps.Copy(stored, j.Secrets)
	stored["GITHUB_TOKEN"] = j.Token
	if from.secrets, err = actions.JobSecrets(&j.Task, stored); err != nil {
		return from, err
	}
	from.variables = jobendpoint.Variables(j.Token, j.IDToken)
	maps.Copy(from.variables, actioncache.Variables(serverURL, j.Token))
	dir := j.path("_actions")
	from.actions = actioncache.New(actioncache.Config{
		Client: jobendpoint.Client(j.Token), Dir: dir, Log: func(line string) { j.log.say("%s", line) },
	})
	return from, os.MkdirAll(dir, 0o755)
}
