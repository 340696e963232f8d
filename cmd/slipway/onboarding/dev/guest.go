package dev

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/daemon"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const dataPollInterval = 500 * time.Millisecond

// WithFleet provides the fleet of `slipway dev` to a try. On a terminal the fleet stays afterwards, and elsewhere it ends with use.
// A fleet that an earlier try has left serves instead, unless it is outdated.
func WithFleet(ctx context.Context, env *cli.Env, use func() error) error {
	for waited := false; ; waited = true {
		data, err := openDevData("")
		if err == nil {
			err = startFleet(ctx, env, data, use)
		}
		dir, inUse := errors.AsType[inUseError](err)
		if !inUse {
			return err
		}
		fleet := env.TryFleet()
		replaces := fleet != nil && isOutdated(fleet) && !isBusy(ctx, *fleet)
		switch {
		case replaces:
			err = stopFleet(ctx, fleet)
			if err != nil {
				return err
			}
			continue
		case fleet != nil:
			return use()
		case !waited:
			fmt.Fprintf(env.Err, "waiting for another `slipway try` or `slipway dev` to stop using %s\n", string(dir))
		}
		if !retry.Pause(ctx, dataPollInterval) {
			return ctx.Err()
		}
	}
}

// startFleet starts a fleet in the data directory, whose lock it releases.
func startFleet(ctx context.Context, env *cli.Env, data *devData, use func() error) error {
	removeStaleAnnouncement(data.dir)
	// A fleet without an engine does not stay, because the user will start one and try again.
	stays := render.IsTerminal(env.Out) && render.IsTerminal(env.Err) && canUseEngine(ctx)
	if !stays {
		defer data.close()
		if !env.Quiet {
			fmt.Fprintln(env.Err, "no cluster is configured, so a fleet runs on this machine until the try ends")
		}
		return serveInProcess(ctx, env, data, use)
	}
	if !env.Quiet {
		fmt.Fprintln(env.Err, "no cluster is configured, so a fleet starts on this machine")
	}
	data.close()
	err := startInBackground(ctx, data.dir)
	if err != nil {
		return err
	}
	return use()
}

// serveInProcess runs the fleet until use returns. The fleet outlasts ctx, so that use can still cancel its runs.
func serveInProcess(ctx context.Context, env *cli.Env, data *devData, use func() error) error {
	log, err := daemon.Logger(env, "error", "text", false)
	if err != nil {
		return err
	}
	daemon.IgnoreSIGPIPE()
	ready := make(chan cli.Announcement, 1)
	fleet := &devFleet{
		cli: env, opt: options{listen: "127.0.0.1:0", bucket: Bucket, reclaim: "pulled"}, data: data, log: log,
		guest: func(a cli.Announcement) { ready <- a },
	}
	err = fleet.prepare(ctx)
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	var group errgroup.Group
	group.Go(func() error {
		defer stop()
		return fleet.run(running)
	})
	select {
	case a := <-ready:
		err = serveGuest(ctx, env, a, use)
	case <-ctx.Done():
		err = ctx.Err()
	case <-running.Done():
	}
	stop()
	failure := group.Wait()
	if failure != nil {
		return fmt.Errorf("the fleet on this machine has failed: %w", failure)
	}
	return err
}

func serveGuest(ctx context.Context, env *cli.Env, a cli.Announcement, use func() error) error {
	token, err := cli.ReadToken(a.TokenFile)
	if err != nil {
		return err
	}
	env.OwnFleet = &cli.Endpoint{Servers: cli.Servers(a.URL), Token: token, Origin: "this command's fleet"}
	cancelAbandonedTries(ctx, a)
	return use()
}

// cancelAbandonedTries cancels the runs of tries that were killed. No other try can be using a fleet that has just started.
func cancelAbandonedTries(ctx context.Context, a cli.Announcement) {
	cl, err := dial(a)
	if err != nil { // the try's own call reports it
		return
	}
	defer cl.Close()
	res, _ := cl.Runs().ListRuns(ctx, &pb.ListRunsRequest{Branch: ci.TryBranch, SkipArchive: true, Limit: 100})
	for _, run := range res.GetRuns() {
		if run.GetIsTry() && !run.GetFinal() {
			_, _ = cl.Cancel(ctx, run.GetId(), "its slipway try has ended", true) // it may have finished since
		}
	}
}
