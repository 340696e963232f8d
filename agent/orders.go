package agent

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/slipway-ci/slipway/agent/fleet/disk"
	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"
	"github.com/slipway-ci/slipway/shared/fleet/hostusage"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/imagequery"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/shellorder"
)

// orders implements session.Orders. An order is a coordinator's request to the agent itself.
type orders struct{ *agent }

func (o orders) Do(ctx context.Context, order session.Order) (session.Answer, error) {
	switch order.Kind {
	case "disk":
		report, err := o.disk.Report(ctx)
		return session.Answer{Disk: report}, err
	case "collect":
		o.cfg.Log.Info("disk cleanup requested", "all", order.All, "kinds", order.Kinds, "dry_run", order.DryRun)
		evicted, report, err := o.disk.Collect(ctx, disk.Request{DryRun: order.DryRun, All: order.All, Kinds: order.Kinds})
		return session.Answer{Disk: report, Evicted: evicted}, err
	case "check":
		return session.Answer{}, o.checkHost(ctx, order)
	case "renew":
		if o.cfg.Kit == nil {
			return session.Answer{}, ci.Errorf(ci.Unsupported, "this agent receives its keys from the process that started it")
		}
		return session.Answer{}, o.renewOnce(ctx)
	case "console":
		return o.console(ctx, order)
	case shellorder.Kind:
		answer, err := o.sup.Shell(ctx, order.Console)
		return session.Answer{Console: answer}, err
	case telemetry.Order:
		return o.serviceMetrics(order)
	case logpath.ServiceLogOrder:
		return o.stepServiceLog(ctx, order)
	case imagequery.Order:
		return o.resolveImage(ctx, order)
	case diagnostics.Order:
		return o.report(ctx)
	case hostusage.Order:
		return o.hostUsage()
	case caches.ListOrder, caches.RemoveOrder:
		return o.cacheOrder(ctx, order)
	case caches.ExportOrder:
		return o.transfers.export(ctx, order)
	case caches.HandOverOrder:
		return session.Answer{}, o.transfers.handOver(ctx)
	case "transfer":
		return o.transfer(ctx, order)
	case "stop":
		return o.stop(order)
	case "upgrade":
		if o.cfg.CheckProgram == nil {
			return session.Answer{}, ci.Errorf(ci.Conflict, "keeps its binary: %s", o.cfg.NoStop)
		}
		runs, err := o.upgrade.Ask(order.Upgrade, order.Program)
		return session.Answer{Program: runs}, err
	default:
		return session.Answer{}, ci.Errorf(ci.Unsupported, "this agent does not support the request %q: it is older than the coordinator", order.Kind)
	}
}

// cacheOrder lists or removes a tenant's caches.
func (o orders) cacheOrder(ctx context.Context, order session.Order) (session.Answer, error) {
	var q caches.Query
	err := json.Unmarshal(order.Console, &q)
	if err != nil {
		return session.Answer{}, ci.Errorf(ci.Invalid, "cannot decode the query: %w", err)
	}
	if order.Kind == caches.RemoveOrder {
		return session.Answer{}, errors.Join(o.caches.Remove(q.Tenant, q.Removals), o.toolCaches().Remove(q.Tenant, q.Removals))
	}
	found := o.caches.List(ctx, q)
	found.Copies = append(found.Copies, o.toolCaches().List(q)...)
	if len(found.Copies) > caches.MaxListed {
		slices.SortFunc(found.Copies, func(a, b caches.Copy) int { return b.Used.Compare(a.Used) })
		found = caches.Listing{Copies: found.Copies[:caches.MaxListed], More: true}
	}
	listing, err := json.Marshal(found)
	return session.Answer{Console: listing}, err
}

// stop makes the agent exit once idle or, if forced, after canceling its steps. The answer is sent first;
// otherwise the caller would only see the agent disconnect.
func (o orders) stop(order session.Order) (session.Answer, error) {
	if o.cfg.NoStop != "" {
		return session.Answer{}, ci.Errorf(ci.Conflict, "this agent cannot be stopped separately: %s", o.cfg.NoStop)
	}
	o.cfg.Log.Warn("received an order to stop this agent", "reason", order.Reason, "force", order.Force)
	if order.Force {
		// The next agent process adopts any attempts that cannot finish because S3 or the engine is down.
		return session.Answer{Then: func() { o.forced.Store(true); o.quit() }}, nil
	}
	o.stopRequested.Store(true)
	o.sup.CloseDoor()
	return session.Answer{Then: func() {
		select {
		case o.stopSignal <- struct{}{}:
		default: // already signaled
		}
	}}, nil
}

// exitWhenDrained waits for a stop order, and then stops the agent once no step is running.
func (a *agent) exitWhenDrained(ctx context.Context, quit func()) error {
	select {
	case <-ctx.Done():
		return nil
	case <-a.stopSignal:
	}
	if err := a.sup.Idle(ctx); err != nil {
		return nil //nolint:nilerr // something else stops the agent first
	}
	a.transfers.beforeExit(ctx)
	a.awaitMoves(ctx)
	a.cfg.Log.Info("no steps are running: the agent exits as requested")
	quit()
	return nil
}
