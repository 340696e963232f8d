package trycmd

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/actions/actionscmd"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// finishTimeout limits a call that an interruption must not cut short, and the wait for canceled runs.
const finishTimeout = time.Minute

// buildRunner replaces the default image of GitHub Actions jobs, if the user may. Otherwise the jobs run in that image, as a pull request's would.
func (t *try) buildRunner(ctx context.Context) error {
	err := actionscmd.BuildDefaultRunner(ctx, t.env, func(ctx context.Context, cl *slipway.Client, run *pb.Run) (*pb.Run, error) {
		t.note("building the runner for GitHub Actions jobs; this takes some minutes, once")
		if t.env.Quiet {
			return cl.Await(ctx, run.GetId())
		}
		p := newProgress(t.env)
		p.streams = false
		build := &follower{cl: cl, run: run, label: func(string) string { return "runner" }}
		err := followAll(ctx, p, []*follower{build})
		return build.run, err
	})
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case ci.KindOf(err) == ci.Forbidden:
		t.note("note: jobs run in the default image, which lacks some of GitHub's tools; a cluster administrator can run `%s`", actions.BuildRunner)
	case err != nil:
		fmt.Fprintf(t.env.Err, "warning: jobs run in the default image, because the runner is not built: %v\n", err)
	}
	return nil
}

// execute starts the runs, and follows them. If it fails or is interrupted, it cancels them.
func (t *try) execute(ctx context.Context, req *pb.StartTryRequest, out *outcome) (err error) {
	// After an interrupted call, the runs would be unknown.
	starting, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	req.DryRun = false
	out.decided, err = t.call(starting, req)
	if err == nil {
		t.announce(out)
		err = t.follow(ctx, out)
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	if err != nil {
		t.cancel(ctx, out.started())
	}
	return err
}

// announce says which event starts which files, and prints their warnings.
func (t *try) announce(out *outcome) {
	events := map[ci.TriggerEvent]string{
		ci.OnPullRequest: "a pull request to " + render.Text(out.decided.GetBaseBranch()), ci.OnPush: "the push of its branch",
	}
	for _, event := range []ci.TriggerEvent{ci.OnPullRequest, ci.OnPush} {
		var files []string
		for _, w := range out.started() {
			if w.GetEvent() == string(event) {
				files = append(files, render.Text(w.GetFile()))
			}
		}
		if len(files) > 0 && !out.generated && len(t.names) == 0 {
			t.note("%s starts %s", events[event], strings.Join(files, ", "))
		} else {
			events[ci.OnPush] = "the push of a new branch"
		}
	}
	var printed []string
	for _, w := range out.started() {
		for _, warning := range w.GetRun().GetWarnings() {
			text := fmt.Sprintf("warning: %s:%d: %s", render.Text(warning.GetFile()), warning.GetLine(), render.OneLine(warning.GetMessage()))
			if !slices.Contains(printed, text) {
				t.note("%s", text)
				printed = append(printed, text)
			}
		}
	}
}

// follow waits for the runs, and records their last states.
func (t *try) follow(ctx context.Context, out *outcome) (err error) {
	started := out.started()
	var followers []*follower
	for _, w := range started {
		followers = append(followers, &follower{cl: t.cl, run: w.GetRun(), label: out.labelsOf(w)})
	}
	if !t.env.Quiet {
		err = followAll(ctx, newProgress(t.env), followers)
	}
	for i, w := range started {
		last := followers[i].run
		if err == nil && !last.GetFinal() {
			last, err = t.cl.Await(ctx, last.GetId())
		}
		if err == nil {
			w.Run = runview.WithAllExcerpts(ctx, t.cl, last)
		}
	}
	return err
}

// labelsOf returns the function that names the steps of a run.
func (o *outcome) labelsOf(w *pb.TryWorkflow) func(step string) string {
	prefix, suffix := stemOf(w.GetFile())+"/", ""
	isNamesake := func(other *pb.TryWorkflow) bool {
		return other.GetFile() != w.GetFile() && stemOf(other.GetFile()) == stemOf(w.GetFile())
	}
	switch {
	case o.generated:
		prefix = ""
	case slices.ContainsFunc(o.started(), isNamesake):
		prefix = w.GetFile() + "/"
	}
	if o.runsTwice(w.GetFile()) && w.GetEvent() == string(ci.OnPush) {
		suffix = " (push)"
	}
	return func(step string) string { return prefix + step + suffix }
}

func stemOf(file string) string { return strings.TrimSuffix(path.Base(file), path.Ext(file)) }

// cancel stops the unfinished runs, and waits until their steps have ended.
func (t *try) cancel(ctx context.Context, started []*pb.TryWorkflow) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	var unfinished []string
	for _, w := range started {
		if !w.GetRun().GetFinal() {
			unfinished = append(unfinished, w.GetRun().GetId())
			_, _ = t.cl.Cancel(ctx, w.GetRun().GetId(), "slipway try was interrupted", true) // the wait below shows whether it has ended
		}
	}
	if len(unfinished) > 0 {
		t.note("canceling the runs")
	}
	for _, run := range unfinished {
		_, err := t.cl.Await(ctx, run)
		if err != nil {
			fmt.Fprintf(t.env.Err, "warning: run %s may still be running; cancel it with `slipway runs cancel %[1]s`: %v\n", run, err)
		}
	}
}
