package agent

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/agent/fleet/disk"
	"github.com/slipway-ci/slipway/agent/hosting/metricstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// orderHandler executes orders, which are a coordinator's requests to the agent itself.
type orderHandler struct{ *agent }

// handlers lists the orders. It is called before the agent's parts exist, so it binds none of their methods.
func (o orderHandler) handlers() orders.Handlers {
	return orders.Handlers{
		orders.Check.Handle(o.checkHost),
		orders.Collect.Handle(o.collect),
		orders.Console.Handle(o.console),
		orders.Diagnostics.Handle(o.report),
		orders.Disk.Handle(o.reportDisk),
		orders.ExportCache.Handle(o.exportCache),
		orders.HandOverCaches.Handle(o.handOverCaches),
		orders.ListCaches.Handle(o.listCaches),
		orders.Metrics.Handle(o.serviceMetrics),
		orders.RemoveCaches.Handle(o.removeCaches),
		orders.Renew.Handle(o.renewCredentials),
		orders.ResolveImage.Handle(o.resolveImage),
		orders.Shell.Handle(o.shell),
		orders.StepServiceLog.Handle(o.stepServiceLog),
		orders.Stop.Handle(o.stop),
		orders.Transfer.Handle(o.transfer),
		orders.Upgrade.Handle(o.switchBinary),
		orders.Usage.Handle(o.hostUsage),
	}
}

// byValue adapts a result that is nil after an error.
func byValue[T any](result *T, err error) (T, error) {
	if result == nil {
		result = new(T)
	}
	return *result, err
}

func (o orderHandler) reportDisk(ctx context.Context, _ orders.None) (*pb.DiskReport, error) {
	report, err := o.disk.Report(ctx)
	if err != nil {
		return nil, err
	}
	return wire.DiskReport(report), nil
}

func (o orderHandler) collect(ctx context.Context, req orders.CollectRequest) (orders.Collected, error) {
	o.cfg.Log.Info("disk cleanup requested", "all", req.All, "kinds", req.Kinds, "dry_run", req.DryRun)
	evicted, report, err := o.disk.Collect(ctx, disk.Request{DryRun: req.DryRun, All: req.All, Kinds: req.Kinds})
	if err != nil {
		return orders.Collected{}, err
	}
	return orders.Collected{Evicted: wire.DiskEvictions(evicted), Disk: wire.DiskReport(report)}, nil
}

func (o orderHandler) renewCredentials(ctx context.Context, _ orders.None) (orders.None, error) {
	if o.cfg.Kit == nil {
		return orders.None{}, ci.Errorf(ci.Unsupported, "this agent receives its keys from the process that started it")
	}
	return orders.None{}, o.renewOnce(ctx)
}

func (o orderHandler) switchBinary(_ context.Context, req orders.UpgradeRequest) (running string, err error) {
	if o.cfg.CheckProgram == nil {
		return "", ci.Errorf(ci.Conflict, "keeps its binary: %s", o.cfg.NoStop)
	}
	return o.upgrade.Ask(req.ID, req.Binary)
}

func (o orderHandler) shell(ctx context.Context, req orders.ShellRequest) (orders.ShellResponse, error) {
	return o.sup.Shell(ctx, req)
}

func (o orderHandler) stepServiceLog(ctx context.Context, q logpath.ServiceLogQuery) (logpath.ServiceLogPage, error) {
	return o.sup.ServiceLog(ctx, q)
}

func (o orderHandler) console(ctx context.Context, req service.ConsoleRequest) (service.ConsoleResponse, error) {
	return byValue(o.instances.Console(ctx, &req))
}

func (o orderHandler) transfer(ctx context.Context, req service.TransferOrder) (service.TransferStatus, error) {
	return byValue(o.instances.Transfer(ctx, &req))
}

func (o orderHandler) serviceMetrics(_ context.Context, q telemetry.Query) (telemetry.Answer, error) {
	return byValue(metricstore.Store(o.proxy.MetricsDir()).Query(time.Now(), q))
}

func (o orderHandler) listCaches(ctx context.Context, q orders.CacheQuery) (orders.CacheListing, error) {
	found := o.caches.List(ctx, q)
	found.Copies = append(found.Copies, o.toolCaches().List(q)...)
	if len(found.Copies) > orders.MaxListedCaches {
		slices.SortFunc(found.Copies, func(a, b orders.CacheCopy) int { return b.Used.Compare(a.Used) })
		found = orders.CacheListing{Copies: found.Copies[:orders.MaxListedCaches], More: true}
	}
	return found, nil
}

func (o orderHandler) removeCaches(_ context.Context, q orders.CacheQuery) (orders.None, error) {
	return orders.None{}, errors.Join(o.caches.Remove(q.Tenant, q.Removals), o.toolCaches().Remove(q.Tenant, q.Removals))
}

func (o orderHandler) exportCache(ctx context.Context, transfer caches.Transfer) (caches.Location, error) {
	return o.transfers.export(ctx, transfer)
}

func (o orderHandler) handOverCaches(ctx context.Context, _ orders.None) (orders.None, error) {
	return orders.None{}, o.transfers.handOver(ctx)
}

// stop makes the agent exit once idle or, if forced, after canceling its steps.
func (o orderHandler) stop(_ context.Context, req orders.StopRequest) (orders.Stopping, error) {
	if o.cfg.NoStop != "" {
		return orders.Stopping{}, ci.Errorf(ci.Conflict, "this agent cannot be stopped separately: %s", o.cfg.NoStop)
	}
	o.cfg.Log.Warn("received an order to stop this agent", "reason", req.Reason, "force", req.Force)
	if req.Force {
		// The next agent process adopts any attempts that cannot finish because S3 or the engine is down.
		return orders.Stopping{Exit: func() { o.forced.Store(true); o.quit() }}, nil
	}
	o.stopRequested.Store(true)
	o.sup.CloseDoor()
	return orders.Stopping{Exit: func() {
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
