package runview

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// WebURL returns the address of the web UI, without a final slash.
func WebURL(ctx context.Context, cl *slipway.Client) (string, error) {
	res, err := slipway.Service(cl, slipwayv1connect.NewSessionServiceClient).ListSignInOptions(ctx, &pb.ListSignInOptionsRequest{})
	if err != nil {
		return "", err
	}
	return res.GetPublicUrl(), slipway.CheckURL(res.GetPublicUrl()) // it may be passed to a browser
}

// FindPage returns the address in the web UI of RUN or RUN/STEP, if that exists.
func FindPage(ctx context.Context, env *cli.Env, cl *slipway.Client, text string) (string, error) {
	name, step, _ := strings.Cut(text, "/")
	name, err := ResolveRef(ctx, env, cl, Ref{Run: name, Step: step}, ToRead)
	if err != nil {
		return "", err
	}
	run, _, err := GetRun(ctx, cl, name)
	if err == nil && step != "" {
		_, err = FindStep(run, step)
	}
	if err != nil {
		return "", err
	}
	return PageURL(ctx, cl, run.GetId(), step)
}

// PageURL returns the address of a run in the web UI, or of its step if one is named.
func PageURL(ctx context.Context, cl *slipway.Client, run, step string) (string, error) {
	base, err := WebURL(ctx, cl)
	if err != nil {
		return "", err
	}
	page := base + "/runs/" + url.PathEscape(run)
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
