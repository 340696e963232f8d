package deploycmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// chooseSecrets returns the value of --secrets. Without the flag, it asks a terminal if the values differ in their effect.
func chooseSecrets(ctx context.Context, env *cli.Env, req *pb.RollbackRequest) (string, error) {
	switch req.GetSecrets() {
	case "current", "previous":
		return req.GetSecrets(), nil
	case "":
	default:
		return "", cli.Usagef("cannot use --secrets %q: write current or previous", req.GetSecrets())
	}
	if !env.CanAsk() {
		return "", nil
	}
	overview, err := cli.Service(env, slipwayv1connect.NewOverviewServiceClient)
	if err != nil {
		return "", err
	}
	plan, err := overview.PlanRollback(ctx, &pb.PlanRollbackRequest{
		Environment: req.GetEnvironment(), Service: req.GetService(), Tenant: req.GetTenant(), To: req.GetTo(),
	})
	if err != nil || len(plan.GetOptions()) == 0 {
		return "", err
	}
	fmt.Fprintln(env.Err, "A secret has changed, so this rollback can restore:")
	var possible []string
	for _, option := range plan.GetOptions() {
		fmt.Fprintf(env.Err, "  %-9s %s\n", option.GetSecrets()+":", render.OneLine(option.GetDescription()))
		if option.GetTo() != 0 {
			possible = append(possible, option.GetSecrets())
		}
	}
	answer, err := env.Choose(ctx, "Which secrets?", possible)
	if err == nil && answer == "" {
		return "", &cli.ExitError{Code: cli.ExitCanceled, Err: errors.New("nothing was changed")}
	}
	return answer, err
}
