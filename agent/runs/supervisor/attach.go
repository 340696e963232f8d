package supervisor

import (
	"context"
	"fmt"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// attach puts a step with runs_in on its service's network. The caller calls release once the
// container exists, which then keeps the network.
func (w *worker) attach(ctx context.Context, step *ci.Step, spec *runtime.Spec) (release func(), err error) {
	at := step.Attachment
	switch {
	case step.RunsIn == "":
		return func() {}, nil
	case at == nil || step.Docker.Reaches() || executorOf(step) != ci.ExecutorDocker:
		return nil, withReason(ci.ReasonPolicy, ci.Errorf(ci.Forbidden, "a step with runs_in needs a target, and has no host access"))
	case w.sup.deps.Attach == nil:
		return nil, ci.Errorf(ci.Unsupported, "this agent does not host services")
	}
	network, release, err := w.sup.deps.Attach(ctx, at)
	if err != nil {
		return nil, fmt.Errorf("cannot join the network of %s: %w", at.Target, err)
	}
	spec.Join = &network
	w.log.Say("running beside %s, deployment %d", at.Target, at.Target.Deployment)
	return release, nil
}

// peerNames returns the host names of a step's services, or those that its target can call.
func peerNames(step *ci.Step) (names []string) {
	for _, s := range step.Services {
		names = append(names, s.ID)
	}
	if at := step.Attachment; at != nil {
		names = append(append(names, at.Target.Service, credentialsHost), at.Peers...)
	}
	return names
}

// credentialsHost is where AWS clients fetch container credentials.
const credentialsHost = "169.254.170.2"
