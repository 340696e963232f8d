package trigger

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/actions/actionsevent"
	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/forges/tryjobs"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// tryFile is a valid workflow that a try runs.
type tryFile struct {
	decide.File
	jobs     []tryjobs.Job
	selected tryjobs.Set
	// byHand means that no trigger starts the file, but the user has named it.
	byHand bool
}

// planRuns returns the runs of a file for one event, or for both.
func (t *try) planRuns(ctx context.Context, f tryFile, heads []*ci.Head) (runs []TryWorkflow, _ error) {
	drafts := make([]*ci.Run, len(heads))
	for i, h := range heads {
		w, err := t.newRun(ctx, f, h)
		if err == nil {
			drafts[i], err = t.draft(ctx, &w)
		}
		if err != nil || w.State == TryRefused {
			return []TryWorkflow{w}, err
		}
		runs = append(runs, w)
	}
	shares := []tryjobs.Set{f.selected}
	if len(heads) == 2 {
		readFile := func(name string) []byte {
			text, _ := t.forge.ReadFile(ctx, "", t.commit.SHA, name, spec.MaxBytes) // nil if it is missing
			return text
		}
		pull, push := tryjobs.Divide(f.jobs, f.selected, tryjobs.Compare(drafts[0], drafts[1], readFile))
		shares = []tryjobs.Set{pull, push}
	}
	var planned []TryWorkflow
	for i, w := range runs {
		if shares[i] == nil {
			continue
		}
		var err error
		w.Run.Skip = tryjobs.Skipped(f.jobs, shares[i])
		if len(w.Run.Skip) > 0 {
			drafts[i], err = t.draft(ctx, &w)
		}
		if err != nil {
			return nil, err
		}
		if w.State != TryRefused {
			t.foresee(&w, f, drafts[i])
		}
		planned = append(planned, w)
	}
	return planned, nil
}

// newRun returns the request for all jobs of a file.
func (t *try) newRun(ctx context.Context, f tryFile, h *ci.Head) (TryWorkflow, error) {
	w := TryWorkflow{File: f.Path, Event: decide.Kind(h), Run: t.Run}
	imitated := *t.Run.Try
	imitated.Event, imitated.BaseBranch = w.Event, t.baseBranch()
	w.Run.Workflow, w.Run.Warnings, w.Run.Try = f.Workflow, f.Warnings, &imitated
	w.Run.File, w.Run.Source.Ref = f.Path, h.Ref
	w.Run.Environment = request(t.upload, h, w.Event, f.File).Environment
	if f.Workflow.Actions == nil {
		return w, nil
	}
	text, err := t.forge.ReadFile(ctx, "", h.Commit, f.Path, spec.MaxBytes)
	if err != nil {
		return w, links.Explain("archive", err)
	}
	imitated.NeedGitHub = actions.NeedGitHub(text, f.Path, t.includer().reusable(ctx))
	w.Run.Actions = t.event(h, f.Workflow)
	w.Run.ExcludeUnsupported = true
	if f.byHand && h.Pull == nil && f.Workflow.Actions.Event != w.Run.Actions.Event { // its inputs get their defaults
		w.Run.Actions.Event, w.Run.Actions.Payload = "", ""
	}
	return w, nil
}

// draft returns the run that a request would create, or marks the workflow as refused.
func (t *try) draft(ctx context.Context, w *TryWorkflow) (*ci.Run, error) {
	draft, err := t.cfg.Submitter.Draft(ctx, w.Run)
	if reconcile.Temporary(err) {
		return nil, err
	}
	if err != nil {
		w.State, w.Reason = TryRefused, err.Error()
	}
	return draft, nil
}

// foresee lists the jobs of a run, and selects the run unless it would do nothing.
func (t *try) foresee(w *TryWorkflow, f tryFile, draft *ci.Run) {
	var steps []actions.StepOutlook
	if f.Workflow.Actions == nil {
		steps = nativeOutlook(draft)
	} else {
		outlook := actions.OutlookOf(*draft)
		steps, w.DefaultRunner = outlook.Steps, outlook.DefaultRunner
		w.WithheldSecrets = t.withheldSecrets(draft, steps)
	}
	names := map[string]string{}
	for _, job := range f.jobs {
		for _, step := range job.Steps {
			names[step] = shortName(f.File) + "/" + job.Name
		}
	}
	w.State = TryLeftOut
	for i, s := range steps {
		if slices.Contains(draft.Skip, s.ID) {
			continue
		}
		job := TryJob{Step: s.ID, Name: names[s.ID], State: TryLeftOut, Reason: s.Why, Matrix: s.Matrix, ComputesMatrix: s.ComputesMatrix}
		switch {
		case s.Untried:
			job.State = TryUntried
		case s.Why == "":
			job.State = TrySelected
		}
		if job.State == TrySelected && !draft.Workflow.Steps[i].Finally {
			w.State = TrySelected
		}
		w.Jobs = append(w.Jobs, job)
	}
	if w.State == TryLeftOut {
		w.Reason = "none of its jobs runs"
	}
}

func nativeOutlook(draft *ci.Run) (steps []actions.StepOutlook) {
	for i := range draft.Workflow.Steps {
		s := &draft.Workflow.Steps[i]
		o := actions.StepOutlook{ID: s.ID, Why: draft.FileSkip(s), Untried: slices.Contains(draft.Try.Untried, s.ID)}
		switch {
		case slices.Contains(draft.Unchanged, s.ID):
			o.Why = cmp.Or(o.Why, "no changed file matches if_changed")
		case !submit.MayRun(draft, s):
			o.Why = cmp.Or(o.Why, "its condition is false: "+s.If)
		}
		if s.Variant != nil {
			o.Matrix = s.Variant.Matrix
		}
		steps = append(steps, o)
	}
	return steps
}

// withheldSecrets returns TryWorkflow.WithheldSecrets.
func (t *try) withheldSecrets(draft *ci.Run, steps []actions.StepOutlook) (names []string) {
	read := map[string]bool{}
	for i, s := range steps {
		for _, name := range draft.Workflow.Steps[i].Actions.Secrets {
			read[name] = read[name] || s.Why == ""
		}
	}
	for _, secret := range t.view().Secrets(draft.Tenant, ci.SecretValue) {
		name := secret.ID.Name
		if read[strings.ToUpper(name)] && draft.Trust.MayRead(secret) && draft.Try.Secret(name) == nil {
			names = append(names, name)
		}
	}
	return names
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
