package repocmd

import (
	"context"
	"fmt"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// offerRunner suggests building a runner while Ubuntu jobs get the default image. The link exists already, so an error only omits the note.
func offerRunner(ctx context.Context, env *cli.Env) {
	api, err := cli.Service(env, slipwayv1connect.NewActionsServiceClient)
	if err != nil {
		return
	}
	res, err := api.GetActionsSettings(ctx, &pb.GetActionsSettingsRequest{})
	if err != nil {
		return
	}
	var runners []ci.ActionsRunner
	for _, r := range res.GetSettings().GetRunners() {
		runners = append(runners, ci.ActionsRunner{Labels: r.GetLabels(), Image: r.GetImage()})
	}
	if actions.UsesDefaultImage(runners) {
		fmt.Fprintf(env.Err, "note: jobs run as root in the default image, which lacks many of GitHub's tools; "+
			"a cluster administrator can replace it with `%s`\n", actions.BuildRunner)
	}
}
