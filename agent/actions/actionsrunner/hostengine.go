package actionsrunner

import (
	"context"
	"fmt"
	"strings"

	"github.com/slipway-ci/slipway/agent/actions/jobports"
	"github.com/slipway-ci/slipway/shared/ci"
)

// forwardPorts brings published ports to the job's localhost until stop is called. A private engine does that itself.
func (j *job) forwardPorts(ctx context.Context) (stop func(), err error) {
	if j.HostEngine == nil {
		return func() {}, nil
	}
	j.log.say("Docker engine: the host's, because this agent has no private engines")
	// The post steps of a canceled job still need their services.
	stop, err = jobports.Serve(context.WithoutCancel(ctx), j.HostEngine, j.runningContainers)
	if err != nil {
		return nil, fmt.Errorf("cannot forward the ports of the job's containers: %w", err)
	}
	return stop, nil
}

func (j *job) runningContainers(ctx context.Context) (containers []jobports.Container, err error) {
	err = j.engine.List(ctx, &containers) // the step's socket lists only the job's
	return containers, err
}

// registryPrefix starts the names by which the job's engine knows the images of the cluster's registry.
func (j *job) registryPrefix() string {
	if j.HostEngine == nil {
		return ci.RegistryHost + "/"
	}
	return j.HostEngine.Registry + "/"
}

// localImages gives the cluster's images in text the names that the job's engine can pull.
func (j *job) localImages(text string) string {
	return strings.ReplaceAll(text, ci.RegistryHost+"/", j.registryPrefix())
}

// canonicalImages reverses localImages, for text that other hosts read.
func (j *job) canonicalImages(text string) string {
	return strings.ReplaceAll(text, j.registryPrefix(), ci.RegistryHost+"/")
}
