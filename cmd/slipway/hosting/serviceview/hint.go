package serviceview

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// SuggestServiceFlag adds a hint to the error of a command that was given a service where it takes an environment,
// as in `slipway service show web`. The error keeps its kind.
func SuggestServiceFlag(ctx context.Context, env *cli.Env, cmd *cobra.Command, err error) error {
	known, ok := errors.AsType[*ci.Error](err)
	if !ok || known.Field != "environment" && known.Field != "service" || cmd.Flags().Lookup("service") == nil {
		return err
	}
	usage, name := strings.Fields(cmd.Use), cmd.Flags().Arg(0)
	if len(usage) < 2 || strings.Trim(usage[1], "[]") != "ENV" || name == "" {
		return err
	}
	hosting, failed := Hosting(env)
	if failed != nil {
		return err
	}
	res, _ := hosting.ListServices(ctx, &pb.ListServicesRequest{Tenant: env.Tenant}) // without a list there is no hint
	var environments []string
	for _, s := range res.GetServices() {
		if s.GetName() == name {
			environments = append(environments, s.GetEnvironment())
		}
	}
	if len(environments) == 0 || slices.Contains(res.GetEnvironments(), name) {
		return err
	}
	return fmt.Errorf("%w\nhint: %s is a service, which runs in %s; name the environment first: %s ENV -s %[2]s",
		err, name, strings.Join(environments, ", "), cmd.CommandPath())
}
