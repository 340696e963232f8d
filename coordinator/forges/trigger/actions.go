package trigger

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/actions/actionsevent"
	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

const (
	maxActionsFiles = 100 // workflows of one link, besides maxFiles
	// remoteWait is how long a link's events wait for the host of a reusable workflow. After that only
	// the files that call it fail, so that one unreachable host does not stop all workflows.
	remoteWait = 2 * time.Minute
)

// actionsPaths lists the GitHub Actions workflows of a link at a commit, if the link runs them.
func actionsPaths(ctx context.Context, f forge.Forge, r *ci.Repo, commit string) (paths []string, _ error) {
	if !r.Actions {
		return nil, nil
	}
	for _, dir := range ci.ActionsDirs() {
		files, err := f.ListFiles(ctx, r.Name, commit, path.Join(r.Dir, dir))
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			if ext := path.Ext(file.Path); (ext == ".yaml" || ext == ".yml") && printable(file.Path) {
				paths = append(paths, file.Path)
			}
		}
	}
	return paths, nil
}

// workflowDirs names the directories that a link's workflows are read from.
func workflowDirs(r *ci.Repo) string {
	dirs := []string{path.Join(r.Dir, workflowDir)}
	if r.Actions {
		for _, dir := range ci.ActionsDirs() {
			dirs = append(dirs, path.Join(r.Dir, dir))
		}
	}
	return strings.Join(dirs, " or ")
}

type reusableFile struct {
	text   []byte
	commit string
	err    error
}

// reusable returns the function that reads the reusable workflows that a file calls, each once.
func (in *includer) reusable(ctx context.Context) actions.Reader {
	return func(ref actions.Ref) ([]byte, string, error) {
		f, known := in.called[ref]
		switch {
		case known:
		case len(in.called) == 2*maxActionsFiles:
			return nil, "", fmt.Errorf("the workflows of a commit call at most %d files", len(in.called))
		case ref.Repo == "":
			own := in.revisions[spec.Include{}]
			f.text, f.err = own.client.ReadFile(ctx, own.repo, own.commit, path.Clean(ref.Path), spec.MaxBytes)
			if errors.Is(f.err, forge.ErrNotFound) {
				f.err = actions.NoFile(fmt.Errorf("commit %s has no file %s", short(own.commit), path.Clean(ref.Path)))
			} else if reconcile.Temporary(f.err) {
				in.outage = f.err
			}
		case in.cfg.Remote == nil:
			f.err = actions.ErrUnavailable
		case in.remoteOutage != nil:
			f.err = in.remoteOutage
		default:
			if in.remote == nil {
				in.remote = in.cfg.Remote(ctx, in.link, in.trust)
			}
			if f.text, f.commit, f.err = in.remote(ref); reconcile.Temporary(f.err) {
				in.remoteOutage = f.err
			}
		}
		in.called[ref] = f
		return f.text, f.commit, f.err
	}
}

// isRemote reports whether a problem's file is a reusable workflow of another repository.
func (in *includer) isRemote(file string) bool {
	for ref := range in.called {
		if ref.Repo != "" && strings.HasPrefix(file, ref.Repo+"/") {
			return true
		}
	}
	return false
}

// awaitRemote returns the outage of a reusable workflow's host while it is recent.
func (w *worker) awaitRemote(in *includer) error {
	if in.remoteOutage == nil {
		for ref := range in.called {
			if ref.Repo != "" {
				w.remoteDown = time.Time{}
			}
		}
		return nil
	}
	if w.remoteDown.IsZero() {
		w.remoteDown = time.Now()
	}
	if time.Since(w.remoteDown) < remoteWait {
		return in.remoteOutage
	}
	return nil
}

// limitInvalid makes an invalid Actions file fail only the events that it lists, and warn on the others.
// Most repositories have files for events that Slipway does not have or refuses, such as pull_request_target.
func limitInvalid(f *decide.File, src []byte) {
	names := actions.ListedEvents(src)
	if names == nil {
		return
	}
	if !slices.Contains(names, "push") {
		f.Unlisted = []ci.TriggerEvent{ci.OnPush, ci.OnTag}
	}
	if !slices.Contains(names, "pull_request") && !slices.Contains(names, "merge_group") {
		f.Unlisted = append(f.Unlisted, ci.OnPullRequest)
	}
	for _, p := range f.Problems {
		f.Warnings = append(f.Warnings, ci.Warning{File: f.Path, Line: p.Line, Column: p.Column, Code: "invalid_workflow", Message: p.Message})
	}
}

// omitActions marks the Actions runs that h is about to start as omitted, in the cases in which GitHub starts none.
func (w *worker) omitActions(ctx context.Context, h, old *ci.Head) error {
	starts := func(c ci.Check) bool { return c.State == ci.CheckRun && c.Run == "" && ci.ActionsPath(c.File) != "" }
	if old.Open() && old.Commit == h.Commit || !slices.ContainsFunc(h.Checks, starts) {
		return nil
	}
	ref, why := h.Ref, "the commit was pushed with a job's GITHUB_TOKEN"
	if h.Pull != nil {
		ref = forge.BranchPrefix + h.Pull.HeadBranch
	}
	// A user who opens a pull request for a job's commit does get its runs.
	byJob := (h.Pull == nil || old.Open() && !h.Pull.Fork) && state.PushedByJob(w.view(), w.repo(), ref, h.Commit)
	if !byJob {
		if decide.Kind(h) == ci.OnTag {
			return nil
		}
		commit, err := w.forge.Commit(ctx, w.repo().Name, h.Commit)
		if err != nil || !decide.SkipsActions(commit.Message) {
			return err
		}
		why = "the commit message says [skip actions]"
	}
	for i, c := range h.Checks {
		if starts(c) {
			h.Checks[i].State, h.Checks[i].Message = ci.CheckOmitted, why
		}
	}
	return nil
}

// eventSource describes a link for the payload of an event.
func eventSource(ctx context.Context, cfg *Config, client forge.Forge, r *ci.Repo, sender string) (actionsevent.Source, error) {
	info, err := client.Repository(ctx, r.Name)
	return actionsevent.Source{Link: r, Forge: cfg.Store.View().Forge(r.Forge), Private: info.Private, Sender: sender}, err
}

// eventFacts is what the forge says about a change. All of its Actions runs share them.
type eventFacts struct {
	source  actionsevent.Source
	commits []forge.LogCommit
	pull    forge.PullRequest
}

// facts reads what the payloads for a head need.
func (w *worker) facts(ctx context.Context, h *ci.Head, sender string) (*eventFacts, error) {
	r, f := w.repo(), &eventFacts{}
	var err error
	if f.source, err = eventSource(ctx, w.cfg, w.forge, r, sender); err != nil {
		return nil, err
	}
	if w.hosted != nil && h.Pull != nil {
		f.pull, err = w.hosted.PullRequest(ctx, r.Name, h.Pull.Number)
		return f, err
	}
	log, err := w.forge.Log(ctx, r.Name, h.Before, h.Commit)
	if reconcile.Temporary(err) {
		return nil, err
	}
	f.commits = log.Commits
	// A branch that was reset has no new commits.
	if !slices.ContainsFunc(f.commits, func(c forge.LogCommit) bool { return c.SHA == h.Commit }) {
		commit, err := w.forge.Commit(ctx, r.Name, h.Commit)
		f.commits = []forge.LogCommit{{Commit: commit}}
		return f, err
	}
	return f, nil
}

// event returns the event of an Actions workflow that a push or a pull request starts.
func (f *eventFacts) event(h *ci.Head, workflow *ci.Workflow) *ci.ActionsRun {
	if h.Pull == nil {
		return f.source.Push(h, f.commits)
	}
	return f.source.PullRequest(h, decide.PullAction(workflow, h.Pull), f.pull)
}
