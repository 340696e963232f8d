package serviceview

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// PollSeconds is how long one long poll waits for a change.
const PollSeconds = 20

// Hosting returns a client of HostingService.
func Hosting(env *cli.Env) (slipwayv1connect.HostingServiceClient, error) {
	return cli.Service(env, slipwayv1connect.NewHostingServiceClient)
}

// Progress prints lines with the elapsed time to standard error, each once in a row.
type Progress struct {
	env   *cli.Env
	began time.Time
	last  string
}

// NewProgress returns a Progress, and a context whose calls outlast unavailable coordinators.
func NewProgress(ctx context.Context, env *cli.Env) (context.Context, *Progress) {
	p := &Progress{env: env, began: time.Now()}
	return slipway.Patiently(ctx, func(error) { p.Print("waiting for a coordinator to answer") }), p
}

// Print shows a line unless it repeats the previous one.
func (p *Progress) Print(line string) {
	if line != p.last && !p.env.Quiet {
		elapsed := fmt.Sprintf("%6.1fs", time.Since(p.began).Seconds())
		fmt.Fprintf(p.env.Err, "%s  %s\n", p.env.Style(p.env.Err).Dim(elapsed), line)
	}
	p.last = line
}

// Title names a deployment in a sentence.
func Title(d *pb.Deployment) string {
	return fmt.Sprintf("deployment %d of %s %s to %s", d.GetNumber(), d.GetService(), d.GetRelease(), Place(d))
}

// Stage describes a rollout in progress in one line.
func Stage(d *pb.Deployment) string {
	text := d.GetPhase()
	switch text {
	case "pulling":
		text = "pulling the image"
	case "migrating":
		text = "running the before command"
	case "workflow":
		text = "running the deployment workflow"
	case "canary", "rolling":
		text = fmt.Sprintf("%s: %d of %d healthy", text, d.GetHealthy(), d.GetReplicas())
		if d.GetOutdated() > 0 {
			text += fmt.Sprintf(", %d old", d.GetOutdated())
		}
	}
	if note := canaryNote(d); note != "" && d.GetPhase() == "canary" {
		text += "; " + render.OneLine(note)
	}
	if reason, _, _ := strings.Cut(d.GetReason(), "\n"); reason != "" {
		text += " (" + render.OneLine(strings.TrimSuffix(reason, "; last output:")) + ")"
	}
	return text
}

// Follow shows a deployment's progress until it ends, and returns its final state.
func Follow(ctx context.Context, env *cli.Env, d *pb.Deployment) (*pb.GetDeploymentResponse, error) {
	hosting, err := Hosting(env)
	if err != nil {
		return nil, err
	}
	ctx, progress := NewProgress(ctx, env)
	req := &pb.GetDeploymentRequest{
		Environment: d.GetEnvironment(), Service: d.GetService(), Sandbox: d.GetSandbox(), Number: d.GetNumber(), WaitSeconds: PollSeconds,
	}
	for {
		res, err := hosting.GetDeployment(ctx, req)
		if err != nil && ctx.Err() != nil && !env.Quiet {
			fmt.Fprintf(env.Err, "the rollout continues; stop it with `slipway service cancel %s --service %s`\n", d.GetEnvironment(), d.GetService())
		}
		if err != nil || res.GetDeployment().GetDone() {
			return res, err
		}
		progress.Print(Stage(res.GetDeployment()))
		req.Version = res.GetVersion()
	}
}

// Report prints a deployment that has just started. With wait it follows the rollout first,
// and returns an error unless the rollout succeeds.
func Report(ctx context.Context, env *cli.Env, d *pb.Deployment, wait bool) error {
	name := strconv.Itoa(int(d.GetNumber()))
	if !wait {
		return env.Print(&pb.GetDeploymentResponse{Deployment: d}, name, env.Line("started %s; see `slipway service show %s`", Title(d), d.GetEnvironment()))
	}
	if !env.Quiet {
		fmt.Fprintln(env.Err, "started", Title(d))
	}
	res, err := Follow(ctx, env, d)
	if err != nil {
		return err
	}
	Warned{}.Show(env, res.GetWarnings())
	return Result(env, res)
}

// Result prints a deployment that has ended, and returns an error unless it succeeded.
func Result(env *cli.Env, res *pb.GetDeploymentResponse) error {
	d := res.GetDeployment()
	err := env.Print(res, strconv.Itoa(int(d.GetNumber())), func() error {
		if d.GetPhase() != "succeeded" {
			return nil
		}
		Fields(env.Out, "Canary", Canary(d))
		at := ""
		if res.GetUrl() != "" {
			at = " at " + res.GetUrl()
		}
		return env.Line("%s %s is running in %s%s", d.GetService(), d.GetRelease(), Place(d), at)()
	})
	switch {
	case err != nil || d.GetPhase() == "succeeded":
		return err
	case d.GetPhase() == "canceled":
		return &cli.ExitError{Code: cli.ExitCanceled, Err: fmt.Errorf("%s was stopped: %s", Title(d), Lines(d.GetReason()))}
	}
	return &cli.ExitError{Code: cli.ExitFailed, Err: fmt.Errorf("%s failed: %s", Title(d), Lines(d.GetReason()))}
}
