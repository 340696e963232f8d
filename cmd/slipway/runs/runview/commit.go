package runview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/forges/clone"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// headWait is how long FollowCommit allows for a webhook or a frequent poll, and commitInterval how often it asks.
const (
	headWait       = 15 * time.Second
	commitInterval = 500 * time.Millisecond
)

// CommitRuns are the runs and the state of a commit.
type CommitRuns struct {
	sha string
	// runs are those that count, ordered by byResult. The first has the commit's result.
	runs  []*pb.Run
	state *pb.CommitState
	// leftOut has the IDs of the runs in which no job ran, because they were left out.
	leftOut []string
}

// byResult orders runs by their say in a commit's result: failed, canceled, unfinished, passed, left out.
// Among equals, the newest comes first. A run that is left out decides only if there is no other, so that such a
// commit does not pass.
func (c *CommitRuns) byResult(a, b *pb.Run) int {
	rank := func(run *pb.Run) int {
		switch state := ci.RunState(run.GetState()); {
		case slices.Contains(c.leftOut, run.GetId()):
			return 4
		case state == ci.RunPassed:
			return 3
		case !state.Terminal():
			return 2
		case state == ci.RunCanceled:
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), strings.Compare(b.GetId(), a.GetId()))
}

// isLeftOut reports whether a listed run was canceled only because its jobs were left out. A job for another system
// that nothing leaves out gives its run the same state and reason, so only the steps show the difference.
func (r resolver) isLeftOut(row *pb.Run) (bool, error) {
	if row.GetState() != string(ci.RunCanceled) || row.GetReason() != string(ci.ReasonUnsupported) {
		return false, nil
	}
	run, _, err := GetRun(r.ctx, r.cl, row.GetId())
	if err != nil {
		return false, err
	}
	unsupported := func(s *pb.Step) bool { return s.GetReason() == string(ci.ReasonUnsupported) }
	return !slices.ContainsFunc(run.GetSteps(), unsupported), nil
}

// CommitOf returns the commit that a name such as HEAD or a commit ID stands for, or "" if it names one run.
func CommitOf(ctx context.Context, env *cli.Env, cl *slipway.Client, name string) (string, error) {
	r := resolver{ctx: ctx, cl: cl, tenant: env.Tenant}
	if numberName.MatchString(name) && commitName.MatchString(name) {
		numbered, err := r.numbered(name)
		if err != nil || len(numbered) > 0 {
			return "", err
		}
	}
	return r.commitOf(name)
}

// FollowCommit passes each run of a commit to follow, which returns when the run has finished. That includes the
// runs that start or are retried meanwhile. It stops at follow's first error other than a run's exit code.
func FollowCommit(ctx context.Context, env *cli.Env, cl *slipway.Client, name, sha string, follow func(*pb.Run) error) (*CommitRuns, error) {
	r := resolver{ctx: ctx, cl: cl, tenant: env.Tenant}
	here := clone.Here(ctx)
	deadline := time.Now().Add(headWait)
	pushes, err := pushesOf(ctx, cl, env.Tenant, here, sha)
	if err != nil {
		return nil, err
	}
	followed := map[string]bool{}
	announced := ""
	for {
		commit, err := r.readCommit(sha)
		if err != nil {
			return nil, err
		}
		commit.dropForks(here)
		next := slices.IndexFunc(commit.runs, func(run *pb.Run) bool {
			return !followed[run.GetId()] || !ci.RunState(run.GetState()).Terminal()
		})
		if next >= 0 {
			followed[commit.runs[next].GetId()] = true
			err = followOne(ctx, env, cl, name, commit.runs[next], follow)
			if err != nil {
				return nil, err
			}
			r.ctx = slipway.Patiently(ctx, func(error) {}) // a wait that has begun outlasts an outage
			continue
		}
		unknown := len(commit.runs)+len(commit.state.GetUnstarted()) == 0
		notice := "waiting for the server to start the remaining runs of " + name
		awaited := commit.awaited(pushes, time.Now())
		switch {
		case commit.state.GetPending():
		case awaited != "" && unknown:
			notice = "waiting for a run of " + name
		case awaited != "":
			notice = "waiting for the server to see " + name + " on " + render.Text(awaited)
		case !unknown:
			return commit, nil
		case name != "HEAD" || time.Now().After(deadline):
			return nil, noRunOf(name, sha)
		default:
			notice = "waiting for a run of HEAD"
		}
		if notice != announced && !env.Quiet {
			fmt.Fprintln(env.Err, notice)
		}
		announced = notice
		if !retry.Pause(ctx, commitInterval) {
			return nil, ctx.Err()
		}
	}
}

// dropForks removes the runs of other repositories with the same commit, unless there are only such runs.
func (c *CommitRuns) dropForks(here *clone.Clone) {
	if here == nil {
		return
	}
	own := slices.DeleteFunc(slices.Clone(c.runs), func(run *pb.Run) bool { return foreign(here, run) })
	if slices.ContainsFunc(own, func(run *pb.Run) bool { return run.GetEvent() != string(ci.OnDispatch) }) {
		c.runs = own
	}
}

func followOne(ctx context.Context, env *cli.Env, cl *slipway.Client, name string, row *pb.Run, follow func(*pb.Run) error) error {
	if !env.Quiet {
		fmt.Fprintf(env.Err, "run of %s: %s of %s\n", name, row.GetId(), Name(row))
	}
	run, _, err := GetRun(ctx, cl, row.GetId())
	if err != nil {
		return err
	}
	err = follow(run)
	exit, ok := errors.AsType[*cli.ExitError](err)
	if ok && exit.Err == nil && exit.Code != cli.ExitInterrupted {
		return nil
	}
	return err
}

// WatchCommit follows all runs of a commit. Its error carries the exit code of the run that decides the commit's
// result, which is also the document that it prints.
func WatchCommit(ctx context.Context, env *cli.Env, cl *slipway.Client, name, sha string, options func(*pb.Run) Options) error {
	each := *env
	if env.Output != "table" {
		each.Out, each.Output = env.Err, "table"
	}
	commit, err := FollowCommit(ctx, env, cl, name, sha, func(run *pb.Run) error { return FollowWith(ctx, &each, cl, run, options(run)) })
	if err != nil {
		return err
	}
	if len(commit.runs) > 1 && !env.Quiet {
		fmt.Fprintln(each.Out, commit.summary(each.Style(each.Out)))
	}
	result := &cli.ExitError{}
	if len(commit.runs) > 0 {
		result.Code = int(commit.runs[0].GetExitCode())
		err = printDocument(ctx, env, cl, commit.runs[0].GetId())
	}
	unstarted := commit.state.GetUnstarted()
	if len(unstarted) > 0 {
		result.Code = cmp.Or(result.Code, cli.ExitLint)
		result.Err = errors.New(render.OneLine(strings.Join(unstarted, "; ")))
	}
	if err != nil || result.Code == cli.ExitOK {
		return err
	}
	return result
}

func printDocument(ctx context.Context, env *cli.Env, cl *slipway.Client, id string) error {
	if env.Output == "table" {
		return nil
	}
	run, _, err := GetRun(ctx, cl, id)
	if err != nil {
		return err
	}
	return env.Print(withDiagnosis(ctx, cl, run), id, nil)
}

func (c *CommitRuns) summary(st render.Style) string {
	var results []string
	for _, run := range c.runs {
		result := st.State(run.GetState())
		if slices.Contains(c.leftOut, run.GetId()) {
			result = "left out"
		}
		results = append(results, Name(run)+" "+result)
	}
	return fmt.Sprintf("commit %.8s has %d runs: %s", c.sha, len(c.runs), strings.Join(results, ", "))
}
