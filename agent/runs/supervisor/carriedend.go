package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/cachefiles"
	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/ci"
)

// leaveCarried moves what a step that has ended leaves for later ones out of its workspace. Copies of its artifacts
// stay there for the upload. It can be repeated. After a failure, the commit reports a lost version.
func (w *worker) leaveCarried(ctx context.Context) {
	e := &w.entry
	if e.Carried == nil {
		return
	}
	w.takeBackCaches(e)
	saved := filepath.Join(w.dir(), "artifacts")
	how := workspacefiles.Leaving{
		MountPoints: mountPoints(e), Seed: e.Assignment.CacheSeed,
		Save: func(since time.Time) error { return saveArtifacts(ctx, e, saved, since) },
		Warn: func(text string) { w.log.Say("warning: %s", text) },
	}
	plan, planErr := e.Assignment.Inheritance.WorkspacePlan()
	if plan.Keep {
		how.Repository = path.Clean(e.Assignment.Step.Checkout.Path)
	}
	if e.Assignment.Inheritance.Followed {
		how.Offer = func(sources *workspacefiles.Unchanged) { w.sup.deps.Workspaces.Offer(w.id, sources) }
	}
	var err error
	how.Masked, err = w.secrets.addedValues()
	if err == nil { // files must not travel without their masks
		w.doubts, err = e.Carried.Leave(ctx, how)
	}
	err = errors.Join(err, planErr, putBack(saved, e.Workspace.Dir))
	if err != nil && ctx.Err() == nil {
		w.log.Say("warning: cannot keep the workspace for later steps: %v", err)
	}
}

// checkIncremental fails an incremental step whose result a clean build may not have. The coordinator repeats it with a clean build.
func (w *worker) checkIncremental(o *Outcome) {
	passed := o.State == ci.AttemptSucceeded
	var cause string
	switch {
	case w.doubts.Edited != "" && (passed || o.Reason == ci.ReasonExitCode):
		cause = fmt.Sprintf("it has left %q different from the earlier run, and its build tool may have missed that", w.doubts.Edited)
	case w.doubts.Skipped != "" && passed: // a failure explains a missing artifact
		cause = fmt.Sprintf("it has not written the artifact %q again", w.doubts.Skipped)
	default:
		return
	}
	o.State = ci.AttemptFailed
	o.Reason = ci.ReasonNeedsCleanBuild
	o.Message = w.secrets.text("the step needs a clean build, because " + cause)
	w.log.Say("%s", o.Message)
}

// saveArtifacts copies the files that the step may upload to a directory. A report from before since is another step's.
func saveArtifacts(ctx context.Context, e *Entry, dir string, since time.Time) error {
	for _, spec := range e.Assignment.Step.Artifacts {
		var oldest time.Time
		if spec.Report() != "" {
			oldest = since
		}
		err := cachefiles.CopySelected(ctx, e.Workspace.Dir, dir, spec.Paths, oldest)
		if err != nil {
			return err
		}
	}
	return nil
}

func putBack(saved, workspace string) error {
	var names []string
	err := fs.WalkDir(os.DirFS(saved), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, name)
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return moveAll(saved, workspace, names)
}

// describeCarried completes the result of the step's workspace.
func (w *worker) describeCarried(e *Entry, results []ci.CacheResult) {
	for i := range results {
		if e.Carried != nil && results[i].Path == ci.WorkspaceCachePath {
			results[i].Origin = e.Carried.Origin
			results[i].Masked = w.secrets.hasValues(&e.Assignment.Step)
		}
	}
}
