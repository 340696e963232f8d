package trigger

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/forges/tryjobs"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// PlanTry decides on each workflow of an uploaded work tree. A real pull request gets the runs of two events:
// its own, and the push of its branch.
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
	plan := &TryPlan{BaseBranch: t.baseBranch(), LacksWorkflow: len(req.Selected) == 0}
	for _, f := range t.workflowFiles {
		if unlinked && req.LinkedOnly {
			plan.Workflows = append(plan.Workflows, TryWorkflow{File: f.Path, State: TryLeftOut, Reason: "the repository's links do not include this directory"})
			continue
		}
		err = t.consider(ctx, plan, f)
		if err != nil {
			return nil, err
		}
	}
	called := calledFiles(plan)
	plan.Workflows = slices.DeleteFunc(plan.Workflows, func(w TryWorkflow) bool { return w.State == TryLeftOut && w.Event == "" && called[w.File] })
	return plan, nil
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
	link = &ci.Repo{Tenant: run.Tenant, URL: run.Source.Repo, Dir: run.Dir, Actions: true, DefaultBranch: cmp.Or(req.DefaultBranch, "main")}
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

func (t *try) baseBranch() string { return cmp.Or(t.TargetBranch, t.upload.DefaultBranch) }

// pullHead returns the pull request that a try imitates. No real one has the number 0.
func (t *try) pullHead() *ci.Head {
	pull := &ci.PullHead{HeadBranch: ci.TryBranch, BaseBranch: t.baseBranch(), Actions: []string{forge.ActionOpened}}
	return &ci.Head{Ref: ci.PullRef(pull.Number), Commit: t.commit.SHA, Pull: pull}
}

func (t *try) pushHead(branch string) *ci.Head {
	return &ci.Head{Ref: forge.BranchPrefix + branch, Commit: t.commit.SHA}
}

// check returns the verdict of a file's trigger, given the changed files or nil. It is the zero value if the file has no such trigger.
func (t *try) check(f decide.File, h *ci.Head, changes *submit.Changes) ci.Check {
	if t.Workflow != nil && f.Workflow != nil && h.Pull != nil {
		return ci.Check{State: ci.CheckRun}
	}
	e := decide.Event{Head: h, Changes: decide.Changes{Incomplete: changes == nil}}
	if changes != nil {
		e.Changes.Paths = changes.Paths
	}
	if t.files.sources != nil {
		e.IsSource = t.files.sources.Has
	}
	checks := decide.Checks(t.upload, e, []decide.File{f})
	if len(checks) == 0 || t.Workflow != nil && h.Pull == nil {
		return ci.Check{}
	}
	return checks[0]
}

// consider adds the decisions on one file to the plan.
func (t *try) consider(ctx context.Context, plan *TryPlan, f decide.File) error {
	file := tryFile{File: f}
	if f.Workflow != nil {
		file.jobs = tryjobs.Of(f.Workflow)
	}
	var matched []string
	file.selected, matched = selectJobs(f, file.jobs, t.Selected)
	if len(t.Selected) > 0 {
		plan.Names, plan.Matched = append(plan.Names, namesOf(f, file.jobs)...), append(plan.Matched, matched...)
		if len(matched) == 0 {
			return nil
		}
	}
	heads, without := t.starting(plan, f)
	if len(heads) == 0 && len(matched) > 0 && f.Workflow == nil {
		without = TryWorkflow{File: f.Path, State: TryInvalid, Reason: decide.Describe(f)}
	} else if len(heads) == 0 && len(matched) > 0 {
		heads, file.byHand = []*ci.Head{t.headByHand(f)}, true
	}
	runs := []TryWorkflow{without}
	if len(heads) > 0 {
		var err error
		runs, err = t.planRuns(ctx, file, heads)
		if err != nil {
			return err
		}
	}
	for _, w := range runs {
		untried := slices.ContainsFunc(w.Jobs, func(job TryJob) bool { return job.State == TryUntried })
		plan.LacksWorkflow = plan.LacksWorkflow && w.State == TryLeftOut && !untried
		starts := w.State == TrySelected || w.State == TryRefused
		if starts && plan.Event != ci.OnPullRequest {
			plan.Event = w.Event
		}
	}
	plan.Workflows = append(plan.Workflows, runs...)
	return nil
}

// starting returns the events whose triggers start a file, and the decision on the file if there are none.
func (t *try) starting(plan *TryPlan, f decide.File) (heads []*ci.Head, without TryWorkflow) {
	without = TryWorkflow{File: f.Path, State: TryLeftOut}
	for _, h := range []*ci.Head{t.pullHead(), t.pushHead(ci.TryBranch)} {
		check := t.check(f, h, t.Run.Changes)
		switch {
		case check.State == ci.CheckRun:
			heads = append(heads, h)
		case check.State == ci.CheckInvalid:
			without.State, without.Reason = TryInvalid, check.Message
		default:
			without.Reason = cmp.Or(without.Reason, strings.ReplaceAll(check.Message, ci.TryBranch, "a new branch"))
		}
		filteredByPath := check.State != t.check(f, h, nil).State
		plan.LacksWorkflow = plan.LacksWorkflow && !filteredByPath
	}
	// A try imitates no branch by name, because its push may deploy. It may also test.
	isTopic := t.OwnBranch != "" && t.OwnBranch != t.upload.DefaultBranch && t.OwnBranch != t.baseBranch()
	if without.State == TryLeftOut && isTopic && t.check(f, t.pushHead(t.OwnBranch), t.Run.Changes).State == ci.CheckRun {
		without.State = TryUntried
		without.Reason = fmt.Sprintf("only a push of a branch such as %s starts it; if it does not deploy, run `slipway try %s`", t.OwnBranch, shortName(f))
	}
	without.Reason = cmp.Or(without.Reason, "neither a pull request nor a push of a new branch starts it")
	return heads, without
}

// headByHand returns the event for a file that the user has named although no trigger starts it.
func (t *try) headByHand(f decide.File) *ci.Head {
	if t.check(f, t.pullHead(), nil).State == "" {
		return t.pushHead(ci.TryBranch)
	}
	return t.pullHead()
}
