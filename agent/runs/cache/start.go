package cache

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/transfer"
	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// commonStart is latest for a step with a copy of its own. Steps whose changes will be merged must start from one
// version, or a file that one has found up to date could be replaced by another's outdated one.
func (p *preparer) commonStart(ctx context.Context) (string, error) {
	err := p.checkPlatform()
	if err != nil {
		return "", err
	}
	id, err := p.latest(ctx)
	fromAncestors := len(p.Inherited) > 0 || p.Lacks || p.mayBeOutdated
	if err != nil || fromAncestors || !p.inheritance().Merged || p.req.Scratch {
		return id, err
	}
	start, err := p.propose(ctx, id)
	if err == nil && start.Result.Version == id {
		return id, nil
	}
	p.how = ""
	p.Result.Restored = false
	if err == nil {
		err = p.fetch(ctx, start)
	}
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if err != nil {
		p.warn(p.tell, fmt.Sprintf("the step cannot get the files that its parallel steps start with: %s", ci.Cut(err.Error(), 150)))
		return versionstore.Empty, nil
	}
	p.Inherited = append(p.Inherited, start.Result.Version)
	p.Result.Restored = start.Result.Restored
	return start.Result.Version, nil
}

// propose offers a version as the run's start, and returns the first that any step has offered.
func (p *preparer) propose(ctx context.Context, id string) (start ci.InheritedCache, err error) {
	held := hold{Producer: caches.Producer{Run: p.req.Run, Step: p.req.Step}, Result: p.Result, At: p.m.cfg.Now(), Start: true}
	held.Result.Version = id
	err = p.update(func(r *record) { r.Holds = append(r.Holds, held) }) // other hosts can ask for it at once
	if err != nil {
		return start, err
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	err = transfer.Retry(ctx, proposeTimeout, func() (err error) {
		start, err = orders.ProposeCacheStart.Do(ctx, p.m.cfg.Ask, caches.Proposal{Attempt: p.Attempt, Start: held.Result})
		return err
	})
	if err != nil || start.Result.Version == id {
		return start, err
	}
	return start, p.update(func(r *record) { r.Holds = slices.DeleteFunc(r.Holds, held.is) })
}

// proposeTimeout outlasts the election of a leader.
const proposeTimeout = time.Minute
