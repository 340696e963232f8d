package actionscmd

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"slices"
	"time"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

//go:embed runner.Dockerfile
var runnerDockerfile string

const (
	// runnerName names the build's workflow and its repository in the registry.
	runnerName = actions.BuiltRunnerName
	// runnerUser is the user that the Dockerfile creates.
	runnerUser    = "runner"
	cancelTimeout = 10 * time.Second
)

func buildRunnerCommand(env *cli.Env) *cobra.Command {
	var base string
	cmd := &cobra.Command{
		Use:   "build [LABELS]",
		Short: "Build a runner image that is set up like GitHub's, and select it",
		Long: `Build a runner image on the fleet, store it in the cluster's registry, and select it for LABELS,
by default ubuntu-*. Jobs then run as the user runner, with sudo, Yarn, pnpm, CMake and common
tools, and apt needs neither -y nor an update. Repeat the command to get newer packages.

The build is a run of the current tenant, and the jobs of all tenants use its image. A runner that
has these labels keeps its queue, tags and resources. This needs a cluster administrator.`,
		Example: `  slipway actions runner build
  slipway actions runner build ubuntu-22.04 --base ghcr.io/catthehacker/ubuntu:act-22.04`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			labels := []string{"ubuntu-*"}
			if len(args) > 0 {
				labels = labelsOf(args[0])
			}
			if len(labels) == 0 {
				return cli.Usagef("name at least one label, or omit LABELS for ubuntu-*")
			}
			err := spec.CheckImage(base)
			if err != nil {
				return cli.Usagef("--base: %v", err)
			}
			return buildRunner(cmd.Context(), env, labels, base, printLog(env))
		},
	}
	cmd.Flags().StringVar(&base, "base", ci.DefaultActionsImage, "Debian or Ubuntu `IMAGE` to build on")
	return cmd
}

// FollowBuild shows the run of a build until it ends, and returns its last state.
type FollowBuild func(ctx context.Context, cl *slipway.Client, run *pb.Run) (*pb.Run, error)

// printLog follows a build on standard error.
func printLog(env *cli.Env) FollowBuild {
	return func(ctx context.Context, cl *slipway.Client, run *pb.Run) (*pb.Run, error) {
		progress := *env
		progress.Out = env.Err
		progress.Output = "table"
		mode := runview.Logs
		if env.Quiet {
			mode = runview.States
		}
		return runview.Watch(ctx, &progress, cl, run, runview.Options{Mode: mode, NoReasons: true, Waits: true})
	}
}

func buildRunner(ctx context.Context, env *cli.Env, labels []string, base string, follow FollowBuild) error {
	cl, err := env.Client()
	if err != nil {
		return err
	}
	err = requireClusterAdmin(ctx, cl)
	if err != nil {
		return err
	}
	settings, err := load(ctx, env)
	if err != nil {
		return err
	}
	_, runner := withRunner(settings.GetRunners(), labels)
	image, err := buildImage(ctx, env, cl, runner, base, follow)
	if err != nil {
		return err
	}
	settings, err = load(ctx, env) // they may have changed during the build
	if err != nil {
		return fmt.Errorf("cannot select the image %s: %w", image, err)
	}
	runners, runner := withRunner(settings.GetRunners(), labels)
	runner.Image = image
	runner.User = runnerUser
	err = save(ctx, env, &pb.SetActionsSettingsRequest{Runners: &pb.ActionsRunners{Runners: runners}})
	if err != nil {
		return fmt.Errorf("cannot select the image %s: %w", image, err)
	}
	return nil
}

// BuildDefaultRunner does what `slipway actions runner build` does without arguments, but prints only through follow.
// For a user who may not do that, it returns ci.Forbidden instead.
func BuildDefaultRunner(ctx context.Context, env *cli.Env, follow FollowBuild) error {
	silent := *env
	silent.Out, silent.Output = io.Discard, "table"
	return buildRunner(ctx, &silent, []string{"ubuntu-*"}, ci.DefaultActionsImage, follow)
}

// requireClusterAdmin spares other users a build whose image the server would not let them select.
func requireClusterAdmin(ctx context.Context, cl *slipway.Client) error {
	me, err := slipway.Service(cl, slipwayv1connect.NewSessionServiceClient).GetCurrentUser(ctx, &pb.GetCurrentUserRequest{})
	if err != nil {
		return err
	}
	if me.GetClusterRole() != string(ci.RoleAdmin) {
		return ci.Errorf(ci.Forbidden, "%s cannot change the runners; ask a cluster administrator to run this command", me.GetActor())
	}
	return nil
}

// withRunner returns a list that has a runner with exactly these labels, and that runner.
// A new one goes before the first runner that would take all its jobs.
func withRunner(runners []*pb.ActionsRunner, labels []string) ([]*pb.ActionsRunner, *pb.ActionsRunner) {
	_, at := without(runners, labels)
	if at < len(runners) {
		return runners, runners[at]
	}
	broader := slices.IndexFunc(runners, func(r *pb.ActionsRunner) bool { return hasLabels(r, labels) })
	if broader >= 0 {
		at = broader
	}
	runner := &pb.ActionsRunner{Labels: labels}
	return slices.Insert(slices.Clone(runners), at, runner), runner
}

func hasLabels(r *pb.ActionsRunner, labels []string) bool {
	for _, label := range labels {
		matched := slices.ContainsFunc(r.GetLabels(), func(pattern string) bool {
			matches, _ := path.Match(pattern, label) // an invalid pattern matches nothing
			return matches
		})
		if !matched {
			return false
		}
	}
	return true
}

// buildWorkflow returns a workflow that builds the image on the runner's own agents, so that it suits their platform.
func buildWorkflow(runner *pb.ActionsRunner, base string) string {
	step := map[string]any{
		"id": "image", "timeout": "1h",
		"build": map[string]any{"name": runnerName, "args": map[string]string{"BASE": base}},
	}
	if runner.GetQueue() != "" {
		step["queue"] = runner.GetQueue()
	}
	if len(runner.GetTags()) > 0 {
		step["tags"] = runner.GetTags()
	}
	text, _ := json.MarshalIndent(map[string]any{"name": runnerName, "steps": []any{step}}, "", "  ") // strings always encode
	return string(text)
}

// buildImage follows the build, and returns the image by digest.
func buildImage(ctx context.Context, env *cli.Env, cl *slipway.Client, runner *pb.ActionsRunner, base string, follow FollowBuild) (string, error) {
	files := worktree.Upload{Tree: &worktree.Tree{}, Generated: map[string]string{"Dockerfile": runnerDockerfile}}
	archive, err := runcmd.Upload(ctx, cl, env.StoreClient(), files, env.Tenant)
	if err != nil {
		return "", err
	}
	// Every member of the tenant can write the layer cache, which would also keep old packages.
	res, err := cl.Runs().SubmitRun(ctx, &pb.SubmitRunRequest{
		WorkflowYaml: buildWorkflow(runner, base), File: runnerName + ".yaml", Archive: archive, Tenant: env.Tenant,
		IdempotencyKey: id.New(), NoCache: true,
	})
	if err != nil {
		return "", err
	}
	run, err := follow(ctx, cl, res.GetRun())
	if ctx.Err() != nil {
		cancelBuild(ctx, env, cl, res.GetRun().GetId())
		return "", ctx.Err()
	}
	if err != nil {
		return "", err
	}
	step := run.GetSteps()[0]
	image := step.GetOutputs()[ci.BuildOutputRef]
	if run.GetState() == string(ci.RunCanceled) {
		return "", &cli.ExitError{Code: cli.ExitCanceled, Err: fmt.Errorf("the build was canceled (run %s); the runners are unchanged", run.GetId())}
	}
	if run.GetState() != string(ci.RunPassed) || image == "" {
		return "", &cli.ExitError{Code: cli.ExitFailed, Err: fmt.Errorf(
			"the build failed, and the runners are unchanged: %s\n"+
				"it needs a Debian or Ubuntu base, its package mirror and the npm registry; see its log with: slipway logs %s/%s",
			cmp.Or(step.GetMessage(), step.GetReason(), run.GetReason()), run.GetId(), step.GetId())}
	}
	return image, nil
}

func cancelBuild(ctx context.Context, env *cli.Env, cl *slipway.Client, run string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelTimeout)
	defer cancel()
	_, err := cl.Cancel(ctx, run, "slipway actions runner build was interrupted", false)
	if err != nil {
		fmt.Fprintf(env.Err, "cannot cancel the build (run %s): %v\n", run, err)
		return
	}
	fmt.Fprintln(env.Err, "canceled the build; the runners are unchanged")
}
