package dockerproxy

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// endWait is how long the engine may take to remove containers, in addition to the grace period.
	endWait = 15 * time.Second
	// endPause is the interval between checks for remaining containers.
	endPause = 500 * time.Millisecond
)

// errEnded is the response to every request after End.
var errEnded = ci.Errorf(ci.Unavailable, "slipway: the step is stopping, so its Docker requests are refused")

// End refuses further requests and stops the containers that the step created: SIGTERM, then SIGKILL after grace. It
// also removes them, so that no restart policy revives them. It retries until none is left, even while the engine is
// unavailable, and fails only when ctx ends.
func (p *Proxy) End(ctx context.Context, grace time.Duration) error {
	p.ended.Store(true)
	defer p.api.Close()
	deadline := time.Now().Add(grace)
	for warned := false; ; {
		left, err := p.endOnce(ctx, max(0, time.Until(deadline)))
		if err == nil && left == 0 {
			return nil
		}
		if err != nil && !warned {
			warned = true
			p.cfg.Log.Warn("cannot stop the containers that a step started; retrying", "error", err)
		}
		timer := time.NewTimer(endPause)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return fmt.Errorf("cannot stop the containers that a step has started: %w", errors.Join(context.Cause(ctx), err))
		}
	}
}

// endOnce stops and removes the attempt's containers, and returns how many it found.
func (p *Proxy) endOnce(ctx context.Context, grace time.Duration) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, grace+endWait)
	defer cancel()
	ours := filters.NewArgs()
	for k, v := range p.cfg.Labels {
		ours.Add("label", k+"="+v)
	}
	found, err := p.api.ContainerList(ctx, container.ListOptions{All: true, Filters: ours})
	if err != nil {
		return 0, err
	}
	seconds := int(grace.Round(time.Second).Seconds())
	var g errgroup.Group
	for _, c := range found {
		g.Go(func() error {
			_ = p.api.ContainerStop(ctx, c.ID, container.StopOptions{Timeout: &seconds}) // the removal kills what is left
			return p.api.ContainerRemove(ctx, c.ID, container.RemoveOptions{Force: true, RemoveVolumes: true})
		})
	}
	return len(found), g.Wait()
}
