package trigger

import (
	"cmp"
	"context"
	"path"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/actions/actionsevent"
	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// PlanTry decides on each workflow of an uploaded work tree as for a pull request, or else for the push of its new branch.
// A real pull request gets the runs of both events.
func (s *Service) PlanTry(ctx context.Context, req TryRequest) (*TryPlan, error) {
	link, unlinked := s.linkOfTry(req)
	_, files, err := s.cfg.Uploads.Open(ctx, req.Run.Tenant, req.Run.Source)
	if err != nil {
		return nil, links.Explain("archive", err)
	}
	t := &try{TryRequest: req, worker: &worker{cfg: &s.cfg, forge: files, upload: link}}
	err = t.read(ctx)
	if err != nil {
		return nil, err
	}
	plan := &TryPlan{BaseBranch: t.upload.DefaultBranch, LacksWorkflow: true}
	for _, f := range t.workflowFiles {
		plan.Workflows = append(plan.Workflows, TryWorkflow{File: f.Path, State: TryLeftOut})
	}
	if unlinked && req.LinkedOnly {
		return explained(plan, "the repository's links do not include this directory"), nil
	}
	for _, head := range t.heads() {
		err = t.consider(ctx, plan, head)
		if err != nil {
			return nil, err
		}
	}
	called := calledFiles(plan)
	plan.Workflows = slices.DeleteFunc(plan.Workflows, func(w TryWorkflow) bool { return w.State == TryLeftOut && called[w.File] })
	return explained(plan, "neither a pull request nor a push of a new branch starts it"), nil
}

// explained gives a reason to the workflows that are left out without one.
func explained(plan *TryPlan, reason string) *TryPlan {
	for i, w := range plan.Workflows {
		if w.State == TryLeftOut && w.Reason == "" {
			plan.Workflows[i].Reason = reason
		}
	}
	return plan
}

// calledFiles returns the reusable workflows that run as a part of a selected one.
func calledFiles(plan *TryPlan) map[string]bool {
	called := map[string]bool{}
	for _, w := range plan.Workflows {
		if w.State != TrySelected || w.Run.Workflow.Actions == nil {
			continue
		}
		for _, file := range w.Run.Workflow.Actions.Files[1:] {
			called[path.Clean(file.Path)] = true
		}
	}
	return called
}

// try reads an upload with the worker of a link that is not stored.
type try struct {
	TryRequest
	*worker
	commit        forge.Commit
	workflowFiles []decide.File
}

// linkOfTry returns the settings of the upload's link, or those that a new link would need. It never has an ID.
// unlinked means that only other directories of the repository have a link.
func (s *Service) linkOfTry(req TryRequest) (link *ci.Repo, unlinked bool) {
	run := req.Run
	link = &ci.Repo{Tenant: run.Tenant, URL: run.Source.Repo, Dir: run.Dir, Actions: true, DefaultBranch: cmp.Or(req.BaseBranch, "main")}
	v := s.cfg.Store.View()
	for _, stored := range v.ReposOf(run.Tenant) {
		if run.Source.Repo == "" || !links.Matches(v, stored, run.Source.Repo) {
			continue
		}
		if stored.Dir == run.Dir {
			link.Actions, link.LeaveOut, link.DefaultBranch = stored.Actions, stored.LeaveOut, stored.DefaultBranch
			return link, false
		}
		unlinked = true
	}
	return link, unlinked
}

func (t *try) read(ctx context.Context) (err error) {
	t.commit, err = t.forge.Commit(ctx, "", t.Run.Source.SHA)
	if err != nil {
		return links.Explain("sha", err)
	}
	if t.Workflow != nil {
		file := path.Join(t.Run.Dir, workflowDir, "workflow.yaml")
		t.workflowFiles = []decide.File{parse(ctx, file, t.Workflow, t.includer())}
		return nil
	}
	all, err := t.workflows(ctx, &ci.Head{Commit: t.commit.SHA})
	t.workflowFiles = slices.DeleteFunc(slices.Clone(all), func(f decide.File) bool { return f.Service })
	return links.Explain("archive", err)
}

func (t *try) includer() *includer { return newIncluder(t.cfg, t.upload, t.forge, t.commit.SHA) }

// heads returns the events that a try imitates, in the order of preference. No real pull request has the number 0.
func (t *try) heads() []*ci.Head {
	pull := &ci.PullHead{HeadBranch: ci.TryBranch, BaseBranch: t.upload.DefaultBranch, Actions: []string{forge.ActionOpened}}
	return []*ci.Head{
		{Ref: ci.PullRef(pull.Number), Commit: t.commit.SHA, Pull: pull},
		{Ref: forge.BranchPrefix + ci.TryBranch, Commit: t.commit.SHA},
	}
}

// checks returns the verdicts of the triggers, given the changed files or nil.
func (t *try) checks(h *ci.Head, changes *submit.Changes) []ci.Check {
	if t.Workflow != nil && t.workflowFiles[0].Workflow != nil {
		return []ci.Check{{File: t.workflowFiles[0].Path, State: ci.CheckRun}}
	}
	e := decide.Event{Head: h, Changes: decide.Changes{Incomplete: changes == nil}}
	if changes != nil {
		e.Changes.Paths = changes.Paths
	}
	if t.files.sources != nil {
		e.IsSource = t.files.sources.Has
	}
	return decide.Checks(t.upload, e, t.workflowFiles)
}

// consider adds what one event starts to the plan.
func (t *try) consider(ctx context.Context, plan *TryPlan, h *ci.Head) error {
	whateverChanges := t.checks(h, nil)
	for n, check := range t.checks(h, t.Run.Changes) {
		i := slices.IndexFunc(t.workflowFiles, func(f decide.File) bool { return f.Path == check.File })
		if plan.Workflows[i].State != TryLeftOut { // an earlier event has decided
			continue
		}
		w := TryWorkflow{File: check.File, State: TryLeftOut, Reason: check.Message}
		switch check.State {
		case ci.CheckInvalid:
			w.State = TryInvalid
		case ci.CheckRun:
			err := t.prepare(ctx, &w, h, t.workflowFiles[i])
			if err != nil {
				return err
			}
		default:
		}
		filteredByPath := check.State != whateverChanges[n].State
		if filteredByPath || w.State != TryLeftOut {
			plan.LacksWorkflow = false
		}
		if w.State == TrySelected || w.State == TryRefused {
			plan.Event = cmp.Or(plan.Event, decide.Kind(h))
		}
		if w.State != TryLeftOut || plan.Workflows[i].Reason == "" {
			plan.Workflows[i] = w
		}
	}
	return nil
}

// prepare selects a workflow that an event starts, unless its run would be refused or do nothing.
func (t *try) prepare(ctx context.Context, w *TryWorkflow, h *ci.Head, f decide.File) error {
	w.Run = t.Run
	w.Run.Workflow, w.Run.Warnings = f.Workflow, f.Warnings
	w.Run.Source.Ref = h.Ref
	w.Run.Try = &ci.Try{Event: decide.Kind(h), BaseBranch: t.upload.DefaultBranch}
	w.Run.Environment = request(t.upload, h, decide.Kind(h), f).Environment
	if f.Workflow.Actions != nil {
		text, err := t.forge.ReadFile(ctx, "", h.Commit, f.Path, spec.MaxBytes)
		if err != nil {
			return links.Explain("archive", err)
		}
		w.Run.Try.NeedGitHub = actions.NeedGitHub(text, f.Path, t.includer().reusable(ctx))
		w.Run.Actions = t.event(h, f.Workflow)
		w.Run.ExcludeUnsupported = true
	}
	draft, err := t.cfg.Submitter.Draft(ctx, w.Run)
	if reconcile.Temporary(err) {
		return err
	}
	if err != nil {
		w.State, w.Reason = TryRefused, err.Error()
		return nil
	}
	if f.Workflow.Actions != nil {
		outlook := actions.OutlookOf(*draft)
		w.Reason, w.DefaultRunner = outlook.Idle, outlook.DefaultRunner
	} else if !slices.ContainsFunc(draft.Workflow.Steps, func(s ci.Step) bool { return s.Skip == "" }) {
		w.Reason = "step " + draft.Workflow.Steps[0].ID + " is skipped: " + draft.Workflow.Steps[0].Skip
	}
	if w.Reason == "" {
		w.State = TrySelected
	}
	return nil
}

// event returns the event of a GitHub Actions workflow.
func (t *try) event(h *ci.Head, workflow *ci.Workflow) *ci.ActionsRun {
	sender := t.Run.Actor.Name
	name := actions.RepositoryName(&ci.Run{Tenant: t.Run.Tenant, Source: t.Run.Source, Change: t.Run.Change})
	facts := eventFacts{
		source:  actionsevent.Source{Link: t.upload, Name: name, Sender: sender},
		commits: []forge.LogCommit{{Commit: t.commit}},
		pull: forge.PullRequest{
			Title: t.commit.Message, Author: forge.User{Login: sender}, BaseCommit: t.BaseCommit, Created: t.commit.Time, Updated: t.commit.Time,
		},
	}
	event := facts.event(h, workflow)
	event.LeaveOut = t.upload.LeaveOut
	return event
}
