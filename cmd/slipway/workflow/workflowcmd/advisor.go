package workflowcmd

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// clusterTimeout limits the wait for the cluster's runners. Lint and init work without them.
const clusterTimeout = 2 * time.Second

// advisor predicts the jobs of GitHub Actions workflows for the runners that they will get.
type advisor struct {
	runners actions.Runners
	// fromCluster means that a cluster has listed the runners.
	fromCluster bool
}

// newAdvisor reads the runners of the configured cluster. Without an answer, it assumes the runner that `slipway try` builds.
func newAdvisor(ctx context.Context, env *cli.Env) *advisor {
	endpoint, err := env.Endpoint()
	unconfigured := err != nil && ci.KindOf(err) == ci.Unavailable
	var runners actions.Runners
	if err == nil {
		runners, err = clusterRunners(ctx, endpoint)
	}
	if err == nil {
		return &advisor{runners: runners, fromCluster: true}
	}
	if !unconfigured && !env.Quiet {
		fmt.Fprintln(env.Err, "note: cannot read the cluster's runners, so the verdicts assume the one that `slipway try` builds:", render.OneLine(err.Error()))
	}
	return &advisor{runners: actions.Runners{Builds: true}}
}

func clusterRunners(ctx context.Context, endpoint cli.Endpoint) (actions.Runners, error) {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	cl, err := cli.Dial(endpoint)
	if err != nil {
		return actions.Runners{}, err
	}
	defer cl.Close()
	res, err := slipway.Service(cl, slipwayv1connect.NewActionsServiceClient).GetActionsSettings(ctx, &pb.GetActionsSettingsRequest{})
	if err != nil {
		return actions.Runners{}, err
	}
	me, err := slipway.Service(cl, slipwayv1connect.NewSessionServiceClient).GetCurrentUser(ctx, &pb.GetCurrentUserRequest{})
	if err != nil {
		return actions.Runners{}, err
	}
	runners := actions.Runners{Builds: me.GetClusterRole() == string(ci.RoleAdmin)}
	for _, r := range res.GetSettings().GetRunners() {
		runners.Configured = append(runners.Configured, ci.ActionsRunner{Labels: r.GetLabels(), Image: r.GetImage(), Tags: r.GetTags()})
	}
	return runners, nil
}

// assumption names the runners that the verdicts are for.
func (a *advisor) assumption() string {
	switch {
	case !a.fromCluster:
		return "the runner that `slipway try` builds"
	case a.runners.WillBuild():
		return "the cluster's runners, once `slipway try` has built the one for Ubuntu"
	}
	return "the cluster's runners"
}

// examine returns the forecast and the problems of a GitHub Actions workflow.
func (a *advisor) examine(ctx context.Context, in *worktree.Includes, file string, text []byte, ignored ...string) (*actions.Forecast, spec.Problems) {
	parsed := in.Parse(ctx, file, text) // it also reads the workflows that the file calls
	if in.Failed {                      // the file is invalid, so it has no verdicts, and advice on runners is premature
		aboutRunners := func(p spec.Problem) bool { return p.Code == actions.CodeImage || p.Code == actions.CodeRunner }
		return in.Predict(ctx, file, text), slices.DeleteFunc(parsed, aboutRunners)
	}
	called := spec.IncludeFunc(func(f spec.Include) ([]byte, error) {
		src, read := in.Files[f.String()]
		if !read {
			return nil, fs.ErrNotExist
		}
		return []byte(src), nil
	})
	forecast, problems := a.runners.Predict(text, spec.Options{File: file, Include: called}, ignored...)
	for _, p := range parsed {
		if p.Code == actions.CodeUnread {
			problems = append(problems, p)
		}
	}
	return forecast, problems
}
