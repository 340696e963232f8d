package docker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// checkCleanup bounds the removal of what Check has created.
const checkCleanup = 10 * time.Second

// Check tests that the engine can create and remove a network and a container. If it has an
// init, it also runs that in the container. It needs no registry.
func (r *Runtime) Check(ctx context.Context) error {
	err := r.Answers(ctx)
	if err != nil {
		return err
	}
	// With the labels of an attempt, the sweeps remove what a hung engine creates later. They
	// may also remove it during the check, which is why only creations are tested with them.
	s := runtime.Spec{Attempt: ci.AttemptID("check-" + strings.ToLower(rand.Text()))}
	err = r.checkNetwork(ctx, s)
	if err != nil {
		return err
	}
	if r.initPath() == "" {
		return r.checkCreation(ctx, s)
	}
	args := []string{stepinit.SpeaksVerb, stepinit.Protocol}
	_, _, err = r.runHelper(ctx, "check the engine", args, &container.Config{}, &container.HostConfig{NetworkMode: network.NetworkNone})
	return err
}

func (r *Runtime) checkNetwork(ctx context.Context, s runtime.Spec) error {
	err := r.createAttemptNetwork(ctx, s)
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkCleanup)
	defer cancel()
	removeErr := r.api().NetworkRemove(cleanup, attemptNetwork(s.Attempt))
	switch {
	case err != nil && !errdefs.IsNotFound(err):
		return fmt.Errorf("cannot create a network: %w", err)
	case removeErr != nil && !errdefs.IsNotFound(removeErr):
		return fmt.Errorf("cannot remove a network: %w", removeErr)
	}
	return nil
}

func (r *Runtime) checkCreation(ctx context.Context, s runtime.Spec) error {
	img, err := r.resolveBuilder(ctx)
	if err != nil {
		return err
	}
	cfg := &container.Config{Image: img.id, Entrypoint: []string{"/none"}, Labels: r.childLabels(s)}
	_, err = r.api().ContainerCreate(ctx, cfg, &container.HostConfig{NetworkMode: network.NetworkNone}, nil, nil, containerName(s.Attempt))
	if err != nil {
		err = fmt.Errorf("cannot create a container: %w", err)
	}
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkCleanup)
	defer cancel()
	return errors.Join(err, r.removeContainer(cleanup, containerName(s.Attempt)))
}

// ReachRegistry asks the registry for the image of s, unless the host has one that the step could run. It pulls nothing.
func (r *Runtime) ReachRegistry(ctx context.Context, s runtime.Spec) error {
	canonical, inCluster := clusterName(s, s.Image)
	if !inCluster {
		_, err := r.identifyByPolicy(ctx, s)
		return err
	}
	named, err := reference.ParseDockerRef(canonical)
	if err != nil {
		return ci.Errorf(ci.Invalid, "cannot use the image name %q: %w", s.Image, err)
	}
	if s.Registry == nil {
		return ci.Errorf(ci.Unsupported, "this host's Docker engine cannot reach the agent's registry endpoint on loopback")
	}
	_, err = s.Registry.Resolve(ctx, reference.Path(named), "latest")
	return err
}

// PreventStart calls off a Start that the engine has not answered. It returns true if the step's
// command has not run, and now never will. It does not use the engine.
func (r *Runtime) PreventStart(h runtime.Handle) bool {
	return h.Record != "" && stepinit.PreventStart(h.Record)
}
