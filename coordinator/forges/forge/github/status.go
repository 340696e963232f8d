package github

import (
	"cmp"
	"context"
	"strings"

	gh "github.com/google/go-github/v94/github"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

// GitHub's limits.
const (
	maxDescription = 140
	maxTitle       = 255
	maxAnnotations = 50
)

func (c *client) SetStatus(ctx context.Context, repo, commit string, status forge.Status) error {
	if err := check.Commits(commit); err != nil {
		return err
	}
	state, err := hosted.PlainState(status.State)
	if err != nil {
		return err
	}
	status.Name = hosted.Line(status.Name, maxTitle)
	defer c.locks.Lock(repo + commit + status.Name)()
	if c.app != nil {
		return c.setCheckRun(ctx, repo, commit, status)
	}
	return c.setCommitStatus(ctx, repo, commit, state, status)
}

func (c *client) setCommitStatus(ctx context.Context, repo, commit, state string, status forge.Status) error {
	current, err := list(ctx, c, repo, func(t target, page gh.ListOptions) ([]*gh.RepoStatus, *gh.Response, error) {
		combined, resp, err := t.Repositories.GetCombinedStatus(ctx, t.owner, t.name, commit, &page)
		return combined.GetStatuses(), resp, err
	})
	if err != nil {
		return err
	}
	name, description := withoutEmoji(status.Name), withoutEmoji(hosted.Line(status.Description, maxDescription))
	for _, old := range current {
		if strings.EqualFold(old.GetContext(), name) && old.GetState() == state && old.GetDescription() == description && old.GetTargetURL() == status.URL {
			return nil
		}
	}
	_, err = call(ctx, c, repo, func(t target) (*gh.RepoStatus, *gh.Response, error) {
		return t.Repositories.CreateStatus(ctx, t.owner, t.name, commit,
			gh.RepoStatus{Context: &name, State: &state, Description: optional(description), TargetURL: optional(status.URL)})
	})
	return err
}

// withoutEmoji replaces the characters that take four bytes in UTF-8, which GitHub
// rejects in a commit status.
func withoutEmoji(text string) string {
	return strings.Map(func(r rune) rune {
		if r > 0xffff {
			return '\uFFFD'
		}
		return r
	}, text)
}

// setCheckRun updates an unfinished check run, and supersedes a completed one with
// a new one: GitHub keeps the conclusion and the annotations of a check run that
// is updated.
func (c *client) setCheckRun(ctx context.Context, repo, commit string, status forge.Status) error {
	runs, err := list(ctx, c, repo, func(t target, page gh.ListOptions) ([]*gh.CheckRun, *gh.Response, error) {
		found, resp, err := t.Checks.ListCheckRunsForRef(ctx, t.owner, t.name, commit,
			&gh.ListCheckRunsOptions{CheckName: &status.Name, AppID: &c.app.id, Filter: new("all"), ListOptions: page})
		return found.GetCheckRuns(), resp, err
	})
	if err != nil {
		return err
	}
	var old *gh.CheckRun
	for _, run := range runs {
		if run.GetID() > old.GetID() {
			old = run
		}
	}
	want := checkRun(commit, status)
	if old != nil && sameCheckRun(old, want) {
		return nil
	}
	_, err = call(ctx, c, repo, func(t target) (*gh.CheckRun, *gh.Response, error) {
		if old == nil || old.GetStatus() == "completed" {
			return t.Checks.CreateCheckRun(ctx, t.owner, t.name, want)
		}
		if old.GetOutput().GetAnnotationsCount() > 0 {
			want.Output.Annotations = nil // GitHub would append them
		}
		return t.Checks.UpdateCheckRun(ctx, t.owner, t.name, old.GetID(), gh.UpdateCheckRunRequest{
			Name: &want.Name, DetailsURL: want.DetailsURL, ExternalID: want.ExternalID, Status: want.Status, Conclusion: want.Conclusion, Output: want.Output,
		})
	})
	return err
}

func checkRun(commit string, status forge.Status) gh.CreateCheckRunRequest {
	run := gh.CreateCheckRunRequest{
		Name: status.Name, HeadSHA: commit, DetailsURL: optional(status.URL), ExternalID: &status.ExternalID, Status: new("completed"),
		Output: &gh.CheckRunOutput{
			Title:   new(cmp.Or(hosted.Line(status.Description, maxTitle), string(status.State))),
			Summary: new(strings.TrimSpace(hosted.Cut(status.Summary, forge.MaxTextSize))),
		},
	}
	switch status.State {
	case forge.StatePending:
		run.Status = new("queued")
	case forge.StateRunning:
		run.Status = new("in_progress")
	case forge.StateCanceled:
		run.Conclusion = new("cancelled")
	case forge.StateSuccess, forge.StateFailure, forge.StateSkipped:
		run.Conclusion = new(string(status.State))
	}
	for _, a := range status.Annotations[:min(len(status.Annotations), maxAnnotations)] {
		line := max(a.Line, 1)
		annotation := &gh.CheckRunAnnotation{Path: &a.Path, StartLine: &line, EndLine: &line, AnnotationLevel: new("failure"), Message: new(hosted.Cut(a.Message, 4096))}
		if a.Warning {
			annotation.AnnotationLevel = new("warning")
		}
		if a.Column > 0 {
			annotation.StartColumn, annotation.EndColumn = &a.Column, &a.Column
		}
		run.Output.Annotations = append(run.Output.Annotations, annotation)
	}
	return run
}

func sameCheckRun(old *gh.CheckRun, want gh.CreateCheckRunRequest) bool {
	return old.GetStatus() == want.GetStatus() && old.GetConclusion() == want.GetConclusion() && old.GetExternalID() == want.GetExternalID() &&
		old.GetOutput().GetTitle() == want.Output.GetTitle() && old.GetOutput().GetSummary() == want.Output.GetSummary() &&
		(want.DetailsURL == nil || old.GetDetailsURL() == want.GetDetailsURL()) && // the default is the App's home page
		(len(want.Output.Annotations) == 0 || old.GetOutput().GetAnnotationsCount() > 0)
}

func optional(text string) *string {
	if text == "" {
		return nil
	}
	return &text
}
