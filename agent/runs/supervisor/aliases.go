package supervisor

import (
	"context"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// aliasWorkspace makes the absolute paths that earlier steps have written into a cache lead to this step's files.
// It returns the aliases for the runtime. If that cannot provide them, the step takes the paths on the host instead.
func (w *worker) aliasWorkspace(ctx context.Context, e *Entry) (aliases []runtime.Mount, _ error) {
	if len(e.Caches) == 0 && w.carrying == nil {
		return nil, nil
	}
	paths, err := w.sup.deps.Caches.Aliases(w.id, e.Workspace.Dir)
	if err != nil {
		return nil, withReason(ci.ReasonCache, err)
	}
	rt, err := w.runtime()
	if err != nil {
		return nil, err
	}
	if len(paths) > 0 && !rt.CanAlias() {
		err = w.linkWorkspace(ctx, e, paths)
		return w.placeCarried(e, nil, paths), err
	}
	for _, path := range paths {
		aliases = append(aliases, runtime.Mount{Source: e.Workspace.Dir, Target: path})
	}
	return w.placeCarried(e, aliases, paths), nil
}

func (w *worker) linkWorkspace(ctx context.Context, e *Entry, paths []string) error {
	defer w.updateProgress(func(p *wire.Progress) { p.Note = "" })
	waited := false
	err := w.sup.deps.Workspaces.Link(ctx, w.id, paths, func(path string) {
		w.updateProgress(func(p *wire.Progress) { p.Note = "waiting for another step that uses " + path })
		if !waited {
			w.log.Say("a cache refers to %s, which another step uses; without root, this agent runs such steps in turn", path)
		}
		waited = true
	})
	if err != nil {
		e.Workspace.Dir = "" // another attempt may have the path
		return withReason(ci.ReasonInfra, err)
	}
	return nil
}
