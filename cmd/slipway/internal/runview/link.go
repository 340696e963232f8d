package runview

import (
	"context"
	"fmt"
	"net/url"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// PageURL returns the address of a run in the web UI, or of its step if one is named.
func PageURL(ctx context.Context, cl *slipway.Client, run, step string) (string, error) {
	res, err := slipway.Service(cl, slipwayv1connect.NewSessionServiceClient).ListSignInOptions(ctx, &pb.ListSignInOptionsRequest{})
	if err != nil {
		return "", err
	}
	if err := slipway.CheckURL(res.GetPublicUrl()); err != nil { // it may be passed to a browser
		return "", err
	}
	page := res.GetPublicUrl() + "/runs/" + url.PathEscape(run)
	if step != "" {
		page += "/steps/" + url.PathEscape(step)
	}
	return page, nil
}

// PrintLink prints the address of a run's page to standard error, if that is a terminal.
// It prints nothing if the server has no web UI or is slow to answer.
func PrintLink(ctx context.Context, env *cli.Env, cl *slipway.Client, run *pb.Run) {
	if env.Quiet || env.Output != "table" || !render.IsTerminal(env.Err) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if page, err := PageURL(ctx, cl, run.GetId(), ""); err == nil {
		fmt.Fprintln(env.Err, "open in a browser: "+page)
	}
}
