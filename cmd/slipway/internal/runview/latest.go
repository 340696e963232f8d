package runview

import (
	"context"
	"fmt"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Latest stands for the newest run. No run ID contains it.
const Latest = "latest"

// RunArg returns a command's optional RUN argument.
func RunArg(args []string) string {
	if len(args) == 0 {
		return Latest
	}
	return args[0]
}

// ResolveLatest replaces Latest with the ID of the first run that `slipway runs ls` shows,
// and names that run on standard error. It returns any other ID unchanged.
func ResolveLatest(ctx context.Context, env *cli.Env, cl *slipway.Client, id string) (string, error) {
	if id != Latest {
		return id, nil
	}
	res, err := cl.Runs().ListRuns(ctx, &pb.ListRunsRequest{Limit: 1, Tenant: env.Tenant})
	if err != nil {
		return "", err
	}
	if len(res.GetRuns()) == 0 {
		return "", ci.Errorf(ci.NotFound, "there are no runs yet; start one with `slipway run`")
	}
	run := res.GetRuns()[0]
	if !env.Quiet {
		fmt.Fprintf(env.Err, "latest run: %s of %s\n", run.GetId(), render.OneLine(run.GetWorkflow()))
	}
	return run.GetId(), nil
}
