package dev

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/daemon"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

const dataPollInterval = 500 * time.Millisecond

// WithFleet runs the fleet of `slipway dev` for one command, until use returns. The fleet outlasts ctx, so that use
// can still cancel its runs.
func WithFleet(ctx context.Context, env *cli.Env, use func(cli.Endpoint) error) error {
	log, err := daemon.Logger(env, "error", "text", false)
	if err != nil {
		return err
	}
	daemon.IgnoreSIGPIPE()
	data, err := awaitDevData(ctx, env)
	if err != nil {
		return err
	}
	defer data.close()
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
		err = serveGuest(a, use)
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

func serveGuest(a cli.Announcement, use func(cli.Endpoint) error) error {
	token, err := cli.ReadToken(a.TokenFile)
	if err != nil {
		return err
	}
	return use(cli.Endpoint{Servers: cli.Servers(a.URL), Token: token, Origin: "this command's fleet"})
}

// awaitDevData opens the default data directory once no other command uses it.
func awaitDevData(ctx context.Context, env *cli.Env) (*devData, error) {
	for waited := false; ; waited = true {
		data, err := openDevData("")
		dir, inUse := errors.AsType[inUseError](err)
		if !inUse {
			return data, err
		}
		if !waited {
			fmt.Fprintf(env.Err, "waiting for another `slipway try` or `slipway dev` to stop using %s\n", string(dir))
		}
		if !retry.Pause(ctx, dataPollInterval) {
			return nil, ctx.Err()
		}
	}
}
