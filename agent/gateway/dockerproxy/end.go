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
	// endWait is what the engine may take to end containers, beyond the grace.
	endWait = 15 * time.Second
	// endPause is the pause between two looks at what there is still to end.
	endPause = 500 * time.Millisecond
)

// errEnded is what the step is told from then on.
var errEnded = ci.Errorf(ci.Unavailable, "slipway: the step is stopping, so its Docker requests are refused")

// End lets no more requests through, and ends all containers that were made by them:
// SIGTERM, after the grace SIGKILL, and they are removed, or a restart policy might
// start them again. It goes on until there are none, also while the engine is away, and
// fails only when ctx ends.
func (p *Proxy) End(ctx context.Context, grace time.Duration) error {
	p.ended.Store(true)
	defer p.api.Close()
	over := time.Now().Add(grace)
	for said := false; ; {
		left, err := p.endOnce(ctx, max(0, time.Until(over)))
		if err == nil && left == 0 {
			return nil
		}
		if err != nil && !said {
			said = true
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

// endOnce ends the containers that there are, and returns how many there were.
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
