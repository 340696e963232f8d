// Package servicecmd implements `slipway service`.
package servicecmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway service`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("service", "Inspect and operate hosted services",
		listCommand(env),
		mapCommand(env),
		showCommand(env),
		logsCommand(env),
		metricsCommand(env),
		execCommand(env),
		runCommand(env),
		forwardCommand(env),
		historyCommand(env),
		diffCommand(env),
		scaleCommand(env),
		restartCommand(env),
		moveCommand(env),
		rotatePasswordCommand(env),
		cancelCommand(env),
		bindCommand(env),
		handOverCommand(env),
		removeCommand(env),
		retireCommand(env),
		retiredCommand(env),
		reinstateCommand(env),
	)
}

var oneEnvironment = cli.Exactly(1, "the name of an environment")

// target is the service or sandbox that a command acts on.
type target struct{ environment, service, sandbox, tenant string }

// bind adds --service and --sandbox.
func (t *target) bind(cmd *cobra.Command) {
	serviceview.ServiceFlag(cmd, &t.service)
	cmd.Flags().StringVar(&t.sandbox, "sandbox", "", "act on the sandbox with this `NAME`, such as pr-12")
}

// resolve completes the target, and returns a client.
func (t *target) resolve(ctx context.Context, env *cli.Env, environment string) (slipwayv1connect.HostingServiceClient, error) {
	hosting, err := serviceview.Hosting(env)
	if err != nil {
		return nil, err
	}
	t.environment, t.tenant = environment, env.Tenant
	t.service, err = serviceview.DefaultService(ctx, t.service)
	return hosting, err
}
