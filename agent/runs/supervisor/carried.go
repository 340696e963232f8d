package supervisor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
	"github.com/slipway-ci/slipway/shared/wire"
)

// A workspace that is not fresh is carried from step to step. This file prepares one; see package workspacefiles.

// errUnfit means that the step must be prepared again, without the earlier run's files.
var errUnfit = errors.New("the earlier run had other conditions")

// provisionFit repeats provision if the earlier run's files turn out to be unfit. Only a prepared step knows its images.
func (w *worker) provisionFit(ctx context.Context, e *Entry) error {
	err := w.provision(ctx, e)
	if errors.Is(err, errUnfit) {
		err = w.provision(ctx, e)
	}
	return err
}

// beginCarrying sets w.carrying, which stays nil for a fresh workspace.
func (w *worker) beginCarrying(a *wire.Assignment) error {
	if a.Step.Workspace == "" {
		return nil
	}
	if a.Inheritance == nil {
		return ci.Errorf(ci.Unsupported, "this agent cannot run a step with workspace: %s", a.Step.Workspace)
	}
	start, err := workspacefiles.NewStart(w.id, &a.Step, a.Inheritance, a.CacheSeed)
	if err != nil {
		return withReason(ci.ReasonInfra, err)
	}
	start.Known, err = w.conditionsOf(a, start.Plan(), nil)
	if err != nil { // a container has no images yet
		start.Known = start.Plan().Conditions
	}
	w.carrying = start
	if w.unfit != "" {
		w.carrying.BuildClean(w.unfit)
	}
	return nil
}

// checkOutCarried checks out the code while it fetches the files of earlier steps, and combines both.
func (w *worker) checkOutCarried(ctx context.Context, e *Entry, checkOut func(context.Context) error, logLine func(string)) error {
	var workingCopy string
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		workingCopy, err = w.sup.deps.Caches.AcquireWorkspace(gctx, &e.Assignment, w.carrying, logLine)
		return withReason(ci.ReasonCache, err)
	})
	g.Go(func() error {
		err := checkOut(gctx)
		if err != nil {
			return err
		}
		return withReason(ci.ReasonCheckout, w.carrying.Scan(gctx, e.Workspace.Dir))
	})
	err := g.Wait()
	if err != nil {
		return err
	}
	err = w.carrying.MoveIn(ctx, workingCopy)
	if err == nil {
		w.secrets.inherit(w.carrying.Masked(), nil)
		return nil
	}
	reason := ci.ReasonCache
	if errors.Is(err, workspacefiles.ErrOtherCheckout) || errors.Is(err, workspacefiles.ErrGitConflict) {
		reason = ci.ReasonInvalidPath
	}
	return withReason(reason, fmt.Errorf("cannot continue the workspace: %w", err))
}

// dateCarried replaces Workspaces.Date.
func (w *worker) dateCarried(ctx context.Context, e *Entry, logLine func(string)) error {
	var mayHaveOutputs []workspacefiles.Cache
	for _, c := range e.Caches {
		if c.Spec.OwnCopy() || inWorkspace(c) {
			mayHaveOutputs = append(mayHaveOutputs, workspacefiles.Cache{Path: c.Target, Key: c.Spec.Key, Dir: c.Source})
		}
	}
	w.carrying.Outdate(mayHaveOutputs)
	if e.Assignment.Step.Build != nil { // a cache mount can have outputs of any run
		w.carrying.Renew()
	}
	size, err := w.carrying.SetTimes(ctx, logLine)
	if err != nil {
		return withReason(ci.ReasonInfra, err)
	}
	err = w.sup.deps.Workspaces.RefreshIndex(ctx, w.id, size)
	if err == nil {
		err = w.carrying.NoteRepository(ctx)
	}
	return withReason(ci.ReasonCheckout, err)
}

func inWorkspace(c CacheLease) bool { return !c.Spec.InHome() && filepath.IsLocal(c.Target) }

// placeCarried decides where the step sees its workspace, and returns the aliases for that. Tools such as CMake store
// that path, so a process step takes the one of the steps before it, if their files mention it.
func (w *worker) placeCarried(e *Entry, aliases []runtime.Mount, mentioned []string) []runtime.Mount {
	s := w.carrying
	if s == nil {
		return aliases
	}
	s.Path = e.Workspace.Dir
	if w.executor() == ci.ExecutorDocker {
		s.Path = ci.WorkspaceContainerPath
		aliases = slices.Insert(aliases, 0, runtime.Mount{Source: e.Workspace.Dir, Target: s.Path})
	} else if slices.Contains(mentioned, s.EarlierPath()) && canBeAlias(s.EarlierPath(), e.Workspace.Dir, len(aliases) > 0) {
		s.Path = s.EarlierPath()
	}
	e.Carried = new(s.Workspace)
	return aliases
}

// canBeAlias reports whether a process step will find its workspace at a path, in a mount namespace or else by a link.
func canBeAlias(alias, workspace string, inNamespace bool) bool {
	if inNamespace {
		_, err := os.Stat(filepath.Dir(filepath.Dir(alias)))
		return err == nil
	}
	target, _ := os.Readlink(alias)
	return target == workspace
}

// seenAt returns the path at which the step sees its workspace.
func seenAt(e *Entry) string {
	if e.Carried == nil {
		return e.Workspace.Dir
	}
	return e.Carried.Path
}

// finishCarrying completes the preparation, once the step's images are known.
func (w *worker) finishCarrying(e *Entry, creds *ci.Credentials) error {
	if w.carrying == nil {
		return nil
	}
	images := append([]string{e.Handle.ImageDigest}, strings.Fields(e.Handle.ServiceDigests)...)
	conditions, err := w.conditionsOf(&e.Assignment, w.carrying.Plan(), images)
	if err != nil { // no other attempt has this condition
		conditions = stepenv.Parts{"the image": string(w.id)}
	}
	unfit := w.carrying.WhyUnfit(conditions)
	if unfit != "" {
		w.unfit = unfit
		return errUnfit
	}
	err = w.carrying.Finish(conditions, w.restored, secretValues(creds))
	if err != nil {
		return withReason(ci.ReasonCache, fmt.Errorf("cannot record the workspace: %w", err))
	}
	e.Carried = new(w.carrying.Workspace)
	w.carrying = nil // its list of sources can be large
	w.log.Say("workspace: %s", e.Carried.Origin)
	return nil
}

func (w *worker) conditionsOf(a *wire.Assignment, plan ci.WorkspacePlan, images []string) (stepenv.Parts, error) {
	parts, err := stepenv.Of(&a.Step, stepenv.Host{Platform: plan.Platform, Pool: plan.Pool}, images)
	if err != nil {
		return nil, err
	}
	maps.Copy(parts, plan.Conditions)
	if w.network(a).HasLogin() {
		parts[stepenv.SecretPrefix+"of the host's proxy"] = "given"
	}
	return parts, nil
}

// mountPoints returns the paths in the workspace at which the step has caches.
func mountPoints(e *Entry) (names []string) {
	for _, c := range e.Caches {
		if inWorkspace(c) {
			names = append(names, path.Clean(c.Target))
		}
	}
	return names
}
