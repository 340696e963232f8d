package reuse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
)

const (
	imageTimeout = 10 * time.Second
	// maxAsked bounds the agents that are asked for one image, if the first are unavailable.
	maxAsked = 2
)

// resolver finds the images that the steps of a run would get now. It lasts for one pass over the run.
type resolver struct {
	*term
	view    *state.View
	run     *ci.Run
	answers sync.Map // of func() (string, error), by question
}

// images returns the digests of the images of a rendered step and of its services.
func (r *resolver) images(ctx context.Context, step *ci.Step) (digests []string, _ error) {
	own := ci.StepService{Image: step.Image, Pull: step.Pull}
	for _, container := range slices.Concat([]ci.StepService{own}, step.Services) {
		digest, err := r.image(ctx, step, container.Image, container.Pull)
		if err != nil {
			return nil, fmt.Errorf("cannot resolve the image %s: %w", container.Image, err)
		}
		digests = append(digests, digest)
	}
	return digests, nil
}

func (r *resolver) image(ctx context.Context, step *ci.Step, image string, pull ci.PullPolicy) (string, error) {
	_, _, inCluster := ci.ClusterImage(image)
	if inCluster {
		return r.once(image, func() (string, error) { return r.ClusterImage(ctx, r.run, image) })
	}
	// A fork may lack the right to an image, and then must not get what another run has made with it.
	if strings.Contains(image, "@") && r.run.Trust != ci.TrustUntrusted {
		return image, nil
	}
	// A tag means what a host has, or would pull. The coordinator may not even reach the registry.
	agents := r.candidates(step)
	if len(agents) == 0 {
		return r.onNewHost(ctx, step, image, pull)
	}
	var err error
	for _, agent := range agents {
		var digest string
		question := fmt.Sprintf("%q %q %q %q", agent.ID, image, pull, step.RegistryAuth)
		digest, err = r.once(question, func() (string, error) { return r.ask(ctx, agent, step, image, pull) })
		if err == nil || ci.KindOf(err) != ci.Unavailable {
			return digest, err
		}
	}
	return "", err
}

// onNewHost returns the digest that a host without images and without logins of its own would pull.
func (r *resolver) onNewHost(ctx context.Context, step *ci.Step, image string, pull ci.PullPolicy) (string, error) {
	if pull == ci.PullNever {
		return "", errors.New("no matching agent is connected, and only a host knows an image with `pull: never`")
	}
	return r.once(fmt.Sprintf("%q %q", image, step.RegistryAuth), func() (string, error) {
		logins, err := r.Logins(ctx, r.view, r.run, step, r.Now())
		if err != nil {
			return "", err
		}
		digest, err := r.RemoteImage(ctx, image, logins)
		if err != nil {
			return "", fmt.Errorf("no matching agent is connected, and %w", err)
		}
		return digest, nil
	})
}

func (r *resolver) once(question string, answer func() (string, error)) (string, error) {
	first, _ := r.answers.LoadOrStore(question, sync.OnceValues(answer))
	return first.(func() (string, error))()
}

// candidates returns agents that could run the step, whether or not they have a free slot. Like the
// scheduler, it prefers the one that ran the step last, so that hosts with different images give the same key.
func (r *resolver) candidates(step *ci.Step) []*ci.Agent {
	platforms := r.Platforms(r.view, r.run, cmp.Or(r.run.Workflow.Step(step.ID), step))
	agents := slices.DeleteFunc(r.view.Agents(), func(a *ci.Agent) bool {
		return !r.matches(a, step) || !mayRunOn(platforms, stepenv.HostOf(a).Platform)
	})
	last := r.lastAgent(r.view, r.run, step.ID)
	rank := func(a *ci.Agent) int {
		switch {
		case a.Status() != ci.AgentReady:
			return 2
		case a.ID != last:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(agents, func(a, b *ci.Agent) int { return rank(a) - rank(b) })
	return agents[:min(len(agents), maxAsked)]
}

// matches reports whether an agent can be asked for the step's images.
func (r *resolver) matches(a *ci.Agent, step *ci.Step) bool {
	connected := a.State == ci.AgentReady || a.State == ci.AgentDraining
	// A query carries registry logins, and the step on a single-use host may control it.
	trusted := !state.ScalingOf(r.view).SingleUse(a)
	return connected && trusted && suits(r.view, r.run.Tenant, a, step)
}

func (r *resolver) ask(ctx context.Context, agent *ci.Agent, step *ci.Step, image string, pull ci.PullPolicy) (string, error) {
	logins, err := r.Logins(ctx, r.view, r.run, step, r.Now())
	if err != nil {
		return "", err
	}
	tenant := r.view.Tenant(r.run.Tenant)
	query := orders.ImageQuery{
		Tenant: r.run.Tenant, Image: image, Pull: pull, Registries: logins, Fork: r.run.Trust == ci.TrustUntrusted,
		Restricted: tenant == nil || !tenant.HasHostAccess(r.run.Trust, *r.view.Pool(agent.Pool)),
	}
	return orders.ResolveImage.Send(ctx, r.Order, agent.ID, query, imageTimeout)
}
