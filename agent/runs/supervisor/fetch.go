package supervisor

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/runs/filetimes"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// fetchAll concurrently provides the step's code, inputs, caches and images, and records them in e. The first
// failure cancels the rest. The images stay on the host at least until ctx ends.
func (w *worker) fetchAll(ctx context.Context, e *Entry, creds *ci.Credentials, logLine func(string)) error {
	a := &e.Assignment
	err := w.checkEngines(a)
	if err != nil {
		return err
	}
	err = w.beginCarrying(a)
	if err != nil {
		return err
	}
	if len(a.Step.AllCaches()) > 0 {
		// A failed try may still hold them.
		w.sup.deps.Caches.Commit(ctx, w.id, endingOf(e, &Outcome{}), logLine)
		w.sup.deps.Caches.Release(w.id, false)
	}
	leases := make([]CacheLease, len(a.Step.Caches))
	early, late := splitCaches(a.Step.Caches)
	g, fetching := errgroup.WithContext(ctx)

	filled := make(chan struct{})
	use := ImageUse{Logins: slices.Concat(w.registryLogins(a), creds.Registries), Say: logLine}
	use.Workspace = func(ctx context.Context) (string, error) {
		err := awaitClosed(ctx, filled)
		if err != nil {
			return "", err
		}
		return e.Workspace.Dir, nil
	}
	pulled := w.pullSpec(e, creds, logLine)
	checkout, endCheckout := context.WithCancel(fetching)
	defer endCheckout()
	g.Go(func() error {
		err := w.provideImages(fetching, ctx, a, use)
		if err == nil {
			w.fetchLayers(fetching, checkout, a, logLine)
		}
		return err
	})
	g.Go(func() error { return w.pullAhead(fetching, ctx, a, pulled, use) })
	g.Go(func() error { return w.acquireCaches(fetching, *a, "", early, leases, logLine) })
	g.Go(func() error {
		err := w.fillWorkspace(fetching, e, creds, logLine)
		if err != nil {
			return err
		}
		close(filled)
		endCheckout()
		return w.acquireCaches(fetching, *a, e.Workspace.Dir, late, leases, logLine)
	})
	err = g.Wait()
	if err != nil || len(leases) == 0 {
		return err
	}
	e.Caches = leases
	err = w.deliverCachedInputs(ctx, e)
	if err != nil {
		return err
	}
	return checkCachePaths(e)
}

// pullAhead gets the images of the step's own containers, if the step has other parts to wait for.
func (w *worker) pullAhead(ctx, keep context.Context, a *wire.Assignment, spec runtime.Spec, use ImageUse) error {
	err := w.findOwnImages(ctx, a, use)
	containers := w.containers(a)
	hasOwnImage := a.Step.Build == nil && a.Step.Actions == nil
	hasOtherParts := checksOut(a) || len(a.Step.Caches)+len(a.Step.Inputs)+len(a.Step.Services) > 0
	if err != nil || containers == nil || !hasOwnImage || !hasOtherParts {
		return err
	}
	w.useOwnImages(&spec)
	err = containers.PullAhead(ctx, keep, spec)
	if err != nil {
		return withReason(ci.ReasonInfra, err)
	}
	return nil
}

func checksOut(a *wire.Assignment) bool {
	return !a.Step.Checkout.Disabled && (a.Source.Repo != "" || a.Source.Archive != "")
}

// pullSpec returns the part of the step's spec that selects its images and their logins.
func (w *worker) pullSpec(e *Entry, creds *ci.Credentials, logLine func(string)) runtime.Spec {
	spec := specOf(e, w.dir(), w.reportDir(), Opened{}, nil)
	spec.Say = logLine
	spec.Registries = creds.Registries
	spec.Registry = w.registryAccess()
	for _, s := range e.Assignment.Step.Services {
		spec.Services = append(spec.Services, runtime.Service{ID: s.ID, Image: s.Image, Pull: s.Pull})
	}
	return spec
}

// fillWorkspace checks out the code while it downloads the inputs.
func (w *worker) fillWorkspace(ctx context.Context, e *Entry, creds *ci.Credentials, logLine func(string)) error {
	g, filling := errgroup.WithContext(ctx)
	staged := len(e.Assignment.Step.Inputs) > 0 && checksOut(&e.Assignment)
	if staged {
		defer w.dropStagedInputs()
		g.Go(func() error { return w.stageInputs(filling, &e.Assignment, logLine) })
	}
	checkOut := func(ctx context.Context) (err error) {
		e.Workspace, err = w.checkout(ctx, e, creds.Git, logLine)
		if err != nil {
			return withReason(ci.ReasonCheckout, fmt.Errorf("cannot check out: %w", err))
		}
		return nil
	}
	g.Go(func() error {
		if w.carrying != nil {
			return w.checkOutCarried(filling, e, checkOut, logLine)
		}
		return checkOut(filling)
	})
	err := g.Wait()
	if err != nil {
		return err
	}
	// If a move fails, a direct download reports a conflict, or succeeds on another file system.
	moved := staged && moveAll(w.stagingDir(), e.Workspace.Dir, w.restored) == nil
	if !moved {
		err = w.restoreInputs(ctx, &e.Assignment, e.Workspace.Dir, logLine)
	}
	if err != nil {
		return err
	}
	return filetimes.Touch(e.Workspace.Dir, w.restored) // make must find an input newer than the sources that it was built from
}

// splitCaches returns the indexes of the caches that need no workspace, and of those that must wait for it.
// Exclusive caches stay together, because only one call locks them in an order that avoids deadlocks.
func splitCaches(caches []ci.CacheSpec) (early, late []int) {
	exclusiveWaits := slices.ContainsFunc(caches, func(c ci.CacheSpec) bool { return c.Mode == "exclusive" && hashesFiles(c) })
	for i, c := range caches {
		withExclusive := exclusiveWaits && c.Mode == "exclusive"
		if hashesFiles(c) || withExclusive {
			late = append(late, i)
		} else {
			early = append(early, i)
		}
	}
	return early, late
}

func hashesFiles(c ci.CacheSpec) bool {
	hashes := false
	for _, key := range append([]string{c.Key}, c.Restore...) {
		_, _ = expr.ResolveHashes(key, func([]string) (string, error) { // Acquire reports an invalid key
			hashes = true
			return "", nil
		})
	}
	return hashes
}

// acquireCaches sets the leases at these indexes of the step's caches.
func (w *worker) acquireCaches(ctx context.Context, a wire.Assignment, workspace string, indexes []int, leases []CacheLease, logLine func(string)) error {
	if len(indexes) == 0 {
		return nil
	}
	var specs []ci.CacheSpec
	for _, i := range indexes {
		specs = append(specs, a.Step.Caches[i])
	}
	a.Step.Caches = specs
	acquired, err := w.sup.deps.Caches.Acquire(ctx, &a, workspace, logLine)
	if err != nil {
		return withReason(ci.ReasonCache, err)
	}
	for n, lease := range acquired {
		leases[indexes[n]] = lease
	}
	return nil
}
