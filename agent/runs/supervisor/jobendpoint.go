package supervisor

import (
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// jobEndpoint returns the attempt's token for the job endpoint, and the mount with its socket.
func (w *worker) jobEndpoint() (token string, mount runtime.Mount, err error) {
	var dir string
	if w.sup.deps.JobEndpoint != nil {
		token, dir = w.sup.deps.JobEndpoint(w.id)
	}
	if token == "" {
		return "", mount, ci.Errorf(ci.Unsupported, "this agent has no endpoint for builds and GitHub Actions jobs; its log has the cause")
	}
	return token, runtime.Mount{Source: dir, Target: jobendpoint.SocketDir, ReadOnly: true}, nil
}

// jobHosts returns the hosts entry that points a job at the runner's relay for the job endpoint.
func jobHosts(s *ci.Step) []string {
	if s.Actions == nil {
		return nil
	}
	return []string{jobendpoint.Host + ":127.0.0.1"}
}

// maskerFor masks a step's credentials and the ones that the agent issues itself.
func (w *worker) maskerFor(a *wire.Assignment, creds *ci.Credentials) *mask.Masker {
	tokens := w.network(a).Secrets()
	if a.Step.Actions != nil {
		if token, _, err := w.jobEndpoint(); err == nil {
			tokens = append(tokens, token)
		}
	}
	return maskerOf(w.withRegistryLogin(a, creds), tokens...)
}

// jobSecrets returns a job's stored secrets by upper-case name. Of names that differ only in
// case, the first in byte order counts, which is the upper-case one if that exists.
func jobSecrets(creds *ci.Credentials) map[string]string {
	values := map[string]string{}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(creds.Secrets))) {
		values[strings.ToUpper(name)] = string(creds.Secrets[name])
	}
	return values
}
