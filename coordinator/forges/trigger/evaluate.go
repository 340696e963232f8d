package trigger

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/dependabot"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// evaluate decides on each workflow at the new head, creates the runs and fills in the
// head's checks. old is the previous head, or nil.
func (w *worker) evaluate(ctx context.Context, c *change, old *ci.Head, action string) error {
	r, h := w.repo(), &c.head
	if old == nil && len(w.view().Heads(w.id)) >= state.MaxHeads {
		return fmt.Errorf("the repository has more than %d branches, tags and pull requests; delete some", state.MaxHeads)
	}
	e := decide.Event{Head: h, Action: action}
	var err error
	if h.Pull != nil && h.Pull.Fork {
		if e.Base, err = w.baseWorkflows(ctx, h.Pull.BaseBranch); err != nil {
			return err
		}
	}
	files, err := w.workflows(ctx, h)
	if err != nil {
		return err
	}
	if decide.NeedsChanges(r, h, files) {
		if e.Changes, err = w.changes(ctx, h, old); err != nil {
			return err
		}
		if !e.Changes.Incomplete {
			c.changes = &submit.Changes{Paths: e.Changes.Paths}
		}
	}
	e.IsSource = w.files.sources.Has
	h.Checks = decide.Checks(r, e, files)
	if h.Pull != nil {
		h.Pull.Unaffected, err = w.unaffected(ctx, e, files)
		if err != nil {
			return err
		}
		w.skipSandbox(c)
		h.Pull.NoSandbox = noSandbox(h, w.files.project, files)
	}
	if err := w.omit(ctx, h, old); err != nil {
		return err
	}
	if err := w.omitActions(ctx, h, old); err != nil {
		return err
	}
	files = w.warn(h, files)
	switch {
	case !slices.ContainsFunc(files, func(f decide.File) bool { return !f.Service }):
		c.note("commit %s has no workflow files in %s", short(h.Commit), workflowDirs(r))
	case len(h.Checks) == 0:
		c.note("no workflow has %s under on", decide.Kind(h))
	}
	for i := range h.Checks {
		if err := w.settle(ctx, c, &h.Checks[i], files); err != nil {
			return err
		}
	}
	w.reportWarnings(c, files)
	return nil
}

func (w *worker) baseWorkflows(ctx context.Context, branch string) ([]decide.File, error) {
	commit, err := w.forge.Commit(ctx, w.repo().Name, forge.BranchPrefix+branch)
	if err != nil {
		return nil, err
	}
	return w.workflows(ctx, &ci.Head{Commit: commit.SHA})
}

// changes lists what a pull request changes, or a branch since it was last processed. A
// new branch is compared with the default branch.
func (w *worker) changes(ctx context.Context, h, old *ci.Head) (decide.Changes, error) {
	if w.hosted != nil && h.Pull != nil {
		c, err := w.hosted.PullRequestChanges(ctx, w.repo().Name, h.Pull.Number)
		return decide.Changes(c), err
	}
	if !old.Open() {
		old = w.defaultHead()
	}
	if !old.Open() {
		return decide.Changes{Incomplete: true}, nil
	}
	c, err := w.forge.Changes(ctx, w.repo().Name, old.Commit, h.Commit)
	if errors.Is(err, forge.ErrNotFound) { // the old commit is gone
		return decide.Changes{Incomplete: true}, nil
	}
	return decide.Changes(c), err
}

// settle creates the run of a check that needs one, or queues its status.
func (w *worker) settle(ctx context.Context, c *change, check *ci.Check, files []decide.File) error {
	h, name := &c.head, decide.Label(check.File)
	if h.Pull != nil && (check.State != ci.CheckSkipped || len(find(files, check.File).Warnings) > 0) {
		h.Pull.Commented = true
	}
	if check.Run != "" {
		c.note("%s: keeps run %s", name, check.Run)
		return nil
	}
	if check.State == ci.CheckRun {
		req := request(w.repo(), h, decide.Kind(h), find(files, check.File))
		req.Actor, req.Key = c.by, key(w.id, h.Ref, strconv.Itoa(h.Generation), h.Commit, check.File)
		if c.changes != nil {
			err := w.addChanges(ctx, &req, c.changes.Paths)
			if err != nil {
				return err
			}
		}
		if w.repo().Forge != "" {
			req.Trigger.Check = check.Name
		}
		if c.described == nil {
			var err error
			if c.described, err = describe(ctx, w.forge, w.repo(), h); err != nil {
				return err
			}
		}
		req.Change, req.Trigger.Login = c.described, c.login()
		if req.Workflow.Actions != nil {
			if c.facts == nil {
				var err error
				if c.facts, err = w.facts(ctx, h, req.Trigger.Login); err != nil {
					return err
				}
			}
			req.Actions = c.facts.event(h, req.Workflow)
		}
		run, err := w.start(ctx, c.delivery, req)
		if err == nil || reconcile.Temporary(err) {
			check.Run = run
			return err
		}
		check.State, check.Message = ci.CheckRefused, err.Error()
		if dependabot.Starts(h) {
			check.Message = "Dependabot's commit is untrusted until a maintainer comments /ok-to-test: " + check.Message
		}
	}
	if check.State == ci.CheckSkipped {
		addWarnings(check, find(files, check.File))
	}
	check.Message = brief(check.Message)
	label := map[ci.CheckState]string{ci.CheckSkipped: "skipped", ci.CheckInvalid: "invalid"}[check.State]
	if label == "" {
		label = "not started"
	}
	c.note("%s: %s: %s", name, label, check.Message)
	// A pending status on a branch would wait forever.
	silent := check.State == ci.CheckOmitted && h.Pull == nil
	if w.repo().Forge != "" && !silent && !w.reportedElsewhere(h, check) {
		c.statuses = append(c.statuses, *check)
	}
	check.Problems = nil // only the status shows them all
	return nil
}

// reportedElsewhere reports whether another ref at the same commit has a better claim to
// a status. A skip counts as success, and must not replace a failed or awaited result.
func (w *worker) reportedElsewhere(h *ci.Head, check *ci.Check) bool {
	v := w.view()
	run := v.CheckRun(w.id, h.Commit, check.Name)
	return run != nil && !decide.ForFormerBase(run, h) || slices.ContainsFunc(v.Heads(w.id), func(o *ci.Head) bool {
		return o.Ref != h.Ref && o.Commit == h.Commit && slices.ContainsFunc(o.Checks, func(c ci.Check) bool {
			return c.Name == check.Name && (c.Run != "" || c.State != ci.CheckSkipped && check.State == ci.CheckSkipped)
		})
	})
}

// start creates a run and notes it in the delivery.
func (w *worker) start(ctx context.Context, d *ci.Delivery, req submit.Request) (ci.RunID, error) {
	res, err := w.cfg.Submitter.Submit(ctx, req)
	if err != nil {
		return "", err
	}
	d.Runs = append(d.Runs, res.Run)
	d.Outcome = append(d.Outcome, fmt.Sprintf("%s: started run %s (%s)", decide.Label(req.Trigger.File), res.Run, req.Trust))
	return res.Run, nil
}

// request describes the run of a valid workflow file that the server read at a head.
func request(r *ci.Repo, h *ci.Head, event ci.TriggerEvent, f decide.File) submit.Request {
	req := submit.Request{
		Tenant: r.Tenant, Actor: ci.System, Workflow: f.Workflow, Warnings: f.Warnings, Trust: decide.Trust(r, h),
		Source:    ci.Source{Repo: r.URL, SHA: h.Commit, Ref: h.Ref},
		HostPaths: links.IsLocal(r.URL), // checked when the link was created
		Trigger:   &ci.Trigger{Repo: r.ID, Event: event, File: f.Path, Dir: r.Dir, From: h.Ref},
	}
	if f.Workflow != nil && f.Workflow.On != nil {
		req.Environment = f.Workflow.On.Environments[event]
	}
	if dependabot.Starts(h) {
		req.Warnings = append([]ci.Warning{dependabot.Warning(f.Path, h)}, req.Warnings...)
	}
	if event == ci.OnPush {
		req.Trigger.PreviousSHA = h.Before
	}
	if p := h.Pull; p != nil {
		req.Trigger.PullRequest, req.Trigger.BaseBranch, req.Source.Branch = p.Number, p.BaseBranch, p.HeadBranch
		if p.Fork { // the fork's branch could be named main
			req.Source.Branch = "pull/" + strconv.Itoa(p.Number)
		}
	} else if name, ok := strings.CutPrefix(h.Ref, forge.BranchPrefix); ok {
		req.Source.Branch = name
	} else if name, ok := strings.CutPrefix(h.Ref, forge.TagPrefix); ok {
		req.Source.Tag = name
	}
	return req
}

// find returns the file with a path, or one without a workflow.
func find(files []decide.File, file string) decide.File {
	if i := slices.IndexFunc(files, func(f decide.File) bool { return f.Path == file }); i >= 0 {
		return files[i]
	}
	return decide.File{Path: file}
}

// key returns the idempotency key of one effect of an event.
func key(id ci.RepoID, parts ...string) string {
	return fmt.Sprintf("trigger/%s/%x", id, sha256.Sum256([]byte(strings.Join(parts, "\x00"))))
}
