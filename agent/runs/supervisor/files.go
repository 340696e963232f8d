package supervisor

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/preparation"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// checkCachePaths checks what the step's caches would cover in its workspace.
func checkCachePaths(e *Entry) error {
	step := &e.Assignment.Step
	for _, c := range step.Caches {
		if err := checkCachePath(e.Workspace.Dir, c.Path, executorOf(step)); err != nil {
			return withReason(ci.ReasonInvalidPath, err)
		}
	}
	return nil
}

func (w *worker) restoreInputs(ctx context.Context, a *wire.Assignment, dir string, logLine func(string)) (err error) {
	inputs := a.Step.Inputs
	if len(inputs) == 0 {
		return nil
	}
	ctx, finish := preparation.Start(ctx, "inputs", "")
	defer finish()
	w.restored, err = w.sup.deps.Store.Inputs(ctx, inputTimeout(a), inputs, dir, logLine)
	if err != nil {
		return withReason(fileErrorReason(err, ci.ReasonInfra), err)
	}
	return nil
}

// inputTimeout returns how long an attempt waits for an unavailable bucket. Early attempts give up quickly,
// because the fault may be local to this host. Later ones wait long enough to outlast an outage.
func inputTimeout(a *wire.Assignment) time.Duration {
	switch {
	case len(a.Step.Retry) == 0 || a.Number > 2:
		return 10 * time.Minute
	case a.Number == 2:
		return time.Minute
	default:
		return 20 * time.Second
	}
}

// checkCachePath refuses a cache that would hide files, or cannot be mounted.
func checkCachePath(workspace, name, executor string) error {
	if _, home := ci.HomePath(name); home || filepath.IsAbs(name) {
		return nil
	}
	f, err := openIn(workspace, name)
	if err != nil {
		return nil //nolint:nilerr // nothing is there, or the runtime reports what is
	}
	defer func() { _ = f.Close() }()
	if info, err := f.Stat(); err == nil && !info.IsDir() {
		return fmt.Errorf("cannot mount the cache at %s: the workspace has a file there, and a cache is a directory", name)
	}
	return fs.WalkDir(os.DirFS(f.Name()), ".", func(hidden string, entry fs.DirEntry, err error) error {
		// A mount can cover a placeholder, but the link of a process step cannot.
		if err != nil || hidden == "." || (executor != ci.ExecutorProcess && isPlaceholder(entry)) {
			return err
		}
		return fmt.Errorf("cannot mount the cache at %s: the workspace has files there, such as %s; cache a directory without committed files", name, hidden)
	})
}

// isPlaceholder reports whether an entry is a directory, or a file that only keeps its directory in git.
func isPlaceholder(entry fs.DirEntry) bool {
	info, err := entry.Info()
	return entry.IsDir() || entry.Name() == ".gitignore" || (err == nil && info.Size() == 0)
}

// bypassedCaches returns a warning for each cache whose files the step wrote to the workspace instead.
func bypassedCaches(e *Entry) []string {
	var warnings []string
	for _, c := range e.Caches {
		if isBypassed(e, c) {
			warnings = append(warnings, fmt.Sprintf("warning: the files written to %s are not in the cache: "+
				"the step replaced the directory, so delete only its contents, or remove mode: shared", c.Target))
		}
	}
	return warnings
}

// isBypassed reports whether a process step has replaced the link to a cache with a directory that has files.
func isBypassed(e *Entry, c CacheLease) bool {
	if c.Moved || executorOf(&e.Assignment.Step) != ci.ExecutorProcess {
		return false
	}
	f, err := openIn(e.Workspace.Dir, c.Target) // which does not follow the link to a cache
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	names, _ := f.Readdirnames(1)
	return len(names) > 0
}

func openIn(dir, name string) (*os.File, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	return root.OpenFile(filepath.Clean(name), os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// fileErrorReason returns ReasonInvalidPath for a mistake in the workflow's paths, and fallback for an
// infrastructure failure.
func fileErrorReason(err error, fallback ci.Reason) ci.Reason {
	if kind := ci.KindOf(err); kind == ci.Invalid || kind == ci.Exhausted {
		return ci.ReasonInvalidPath
	}
	return fallback
}
