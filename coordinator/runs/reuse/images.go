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

	"github.com/slipway-ci/slipway/coordinator/runs/runtags"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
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

// image records the digest of a tag in the run, so that the step gets the same image if it executes.
func (r *resolver) image(ctx context.Context, step *ci.Step, image string, pull ci.PullPolicy) (string, error) {
	if !runimage.FollowsTag(image, pull) {
		return r.identify(ctx, step, image, pull, "")
	}
	record := runtags.Record{Service: runtags.Service{Store: r.Store, Proposer: r.Proposer, Now: r.Now}, Run: r.run.ID, Trust: r.run.Trust}
	found := ""
	tag, err := runimage.ResolveTag(ctx, record, runimage.Name(image), func(ctx context.Context) (digest, _ string, err error) {
		found, err = r.identify(ctx, step, image, pull, "")
		_, digest, _ = strings.Cut(found, "@")
		return digest, "", err
	})
	switch {
	case err != nil:
		return "", err
	case found != "" && (tag.Digest == "" || tag.Digest == runimage.Digest(found)):
		return found, nil
	case tag.Outdated != "":
		return "", errors.New("its registry has not confirmed the run's digest")
	}
	return r.identify(ctx, step, image, pull, tag.Digest)
}

// identify returns REPOSITORY@DIGEST, or the ID of an image that only a host has. inRun is the run's digest for the tag, or "".
func (r *resolver) identify(ctx context.Context, step *ci.Step, image string, pull ci.PullPolicy, inRun string) (string, error) {
	pinned := image
	if inRun != "" {
		pinned = withDigest(image, inRun)
	}
	_, _, inCluster := ci.ClusterImage(image)
	if inCluster {
		digest, err := r.once(pinned, func() (string, error) { return r.ClusterImage(ctx, r.run, pinned) })
		return withDigest(image, digest), err
	}
	// A fork may lack the right to an image, and then must not get what another run has made with it.
	if strings.Contains(image, "@") && r.run.Trust != ci.TrustUntrusted {
		return image, nil
	}
	// The operator may have built the image on the host, and the coordinator may not even reach the registry.
	agents := r.candidates(step)
	if len(agents) == 0 && inRun != "" && r.run.Trust != ci.TrustUntrusted {
		return pinned, nil
	}
	if len(agents) == 0 {
		digest, err := r.onNewHost(ctx, step, pinned, pull)
		return withDigest(image, digest), err
	}
	var err error
	for _, agent := range agents {
		var digest string
		question := fmt.Sprintf("%q %q %q %q", agent.ID, pinned, pull, step.RegistryAuth)
		digest, err = r.once(question, func() (string, error) { return r.ask(ctx, agent, step, image, pull, inRun) })
		if err == nil || ci.KindOf(err) != ci.Unavailable {
			return digest, err
		}
	}
	return "", err
}

func withDigest(image, digest string) string {
	name, _, _ := strings.Cut(image, "@")
	return runimage.Repository(runimage.Name(name)) + "@" + runimage.Digest(digest)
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

func (r *resolver) ask(ctx context.Context, agent *ci.Agent, step *ci.Step, image string, pull ci.PullPolicy, inRun string) (string, error) {
	logins, err := r.Logins(ctx, r.view, r.run, step, r.Now())
	if err != nil {
		return "", err
	}
	tenant := r.view.Tenant(r.run.Tenant)
	query := orders.ImageQuery{
		Tenant: r.run.Tenant, Image: image, Pull: pull, InRun: inRun, Registries: logins, Fork: r.run.Trust == ci.TrustUntrusted,
		Restricted: tenant == nil || !tenant.HasHostAccess(r.run.Trust, *r.view.Pool(agent.Pool)),
	}
	return orders.ResolveImage.Send(ctx, r.Order, agent.ID, query, imageTimeout)
}
