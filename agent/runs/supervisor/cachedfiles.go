package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/cachefiles"
	"github.com/slipway-ci/slipway/shared/ci"
)

// deliverCachedInputs puts inputs into the caches that would otherwise hide them behind an earlier run's files.
func (w *worker) deliverCachedInputs(ctx context.Context, e *Entry) error {
	for _, c := range e.Caches {
		var names []string
		for _, name := range w.restored {
			if innermostCache(e.Caches, name) == path.Clean(c.Target) {
				names = append(names, name)
			}
		}
		if len(names) == 0 {
			continue
		}
		if !c.Spec.OwnCopy() {
			err := fmt.Errorf("cannot restore inputs into the shared cache at %s, where other runs can replace them; remove mode: shared", c.Target)
			return withReason(ci.ReasonInvalidPath, err)
		}
		mount := cacheMount(e, c)
		err := w.withCacheAccess(ctx, c, func() error { return mount.CopyIn(ctx, names) })
		if err == nil {
			err = mount.RemoveHidden(names)
		}
		if err != nil {
			return withReason(ci.ReasonCache, fmt.Errorf("cannot restore inputs into the cache at %s: %w; keep artifacts outside the cache", c.Target, err))
		}
	}
	return nil
}

// innermostCache returns the directory of the cache in which a step sees a workspace path, or "".
func innermostCache(caches []CacheLease, name string) (innermost string) {
	for _, c := range caches {
		dir := path.Clean(c.Target)
		if strings.HasPrefix(name, dir+"/") && len(dir) > len(innermost) {
			innermost = dir
		}
	}
	return innermost
}

// stageCachedArtifacts copies the artifacts that name a cache to the workspace, because other steps may change
// the cache during the upload. It leaves out reports, where an earlier run's file would count as a result.
func (w *worker) stageCachedArtifacts(ctx context.Context, o *Outcome, logLine func(string)) {
	e := &w.entry
	passed := o.State == ci.AttemptSucceeded
	var lists [][]string
	for _, spec := range e.Assignment.Step.Artifacts {
		if whenMatches(spec.When, passed) && spec.Report() == "" {
			lists = append(lists, spec.Paths)
		}
	}
	for _, c := range e.Caches {
		if filepath.IsAbs(c.Target) || c.Spec.InHome() || isBypassed(e, c) {
			continue
		}
		err := w.withCacheAccess(ctx, c, func() error { return cacheMount(e, c).CopyOut(ctx, lists, logLine) })
		if err == nil {
			continue
		}
		message := fmt.Sprintf("cannot collect artifacts from the cache at %s: %v; copy them out at the end of the step", c.Target, err)
		if !passed {
			logLine(message)
			continue
		}
		o.State = ci.AttemptFailed
		o.Reason = fileErrorReason(err, ci.ReasonArtifactUpload)
		o.Message = message
	}
}

func cacheMount(e *Entry, c CacheLease) cachefiles.Mount {
	return cachefiles.Mount{Workspace: e.Workspace.Dir, Dir: path.Clean(c.Target), Source: c.Source}
}

// withCacheAccess repeats use after it has taken over the files of a container's user, unless other steps may be using them.
func (w *worker) withCacheAccess(ctx context.Context, c CacheLease, use func() error) error {
	err := use()
	takeOver := w.sup.deps.TakeOver
	if !errors.Is(err, fs.ErrPermission) || takeOver == nil || !c.Spec.OwnCopy() {
		return err
	}
	err = takeOver(ctx, c.Source)
	if err != nil {
		return err
	}
	// A new change time makes the runtime open the files again for the next step's user.
	return errors.Join(use(), os.Chtimes(c.Source, time.Time{}, time.Now()))
}
