package trigger

import (
	"cmp"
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
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// This file has the events that only GitHub Actions workflows can list.

// maxLabelBytes bounds the labels that a head records.
const maxLabelBytes = 2 << 10

const ownEvent = "no Actions workflow starts, because Slipway's own account sent the event, as it does for a job's token"

// fromOwnAccount reports whether a job may have caused a delivery. As on GitHub, that starts no workflow.
func (w *worker) fromOwnAccount(d *ci.Delivery) bool {
	f := w.view().Forge(w.repo().Forge)
	return f != nil && d.Sender != "" && strings.EqualFold(f.Account, d.Sender)
}

// details returns what a head records of a pull request to detect its activities.
func (w *worker) details(p forge.PullRequest) ci.PullDetails {
	if !w.repo().Actions {
		return ci.PullDetails{}
	}
	labels := ci.Cut(strings.Join(slices.Sorted(slices.Values(p.Labels)), "\n")+"\n", maxLabelBytes)
	return ci.PullDetails{
		Text: fmt.Sprintf("%.8x", sha256.Sum256([]byte(p.Title+"\x00"+p.Body))), Draft: p.Draft,
		Labels: labels[:max(strings.LastIndexByte(labels, '\n'), 0)],
	}
}

// hasActivity reports whether a poll has found an activity. h may be nil.
func (w *worker) hasActivity(h *ci.Head, p forge.PullRequest) bool {
	return w.repo().Actions && h.Open() && len(decide.Activities(h.Pull.Details, w.details(p), "")) > 0
}

// keepDetails gives a new head the details of the old one, which may be nil. The next pass finds what has changed since.
func (w *worker) keepDetails(next, old *ci.Head, p forge.PullRequest) {
	next.Pull.Details = w.details(p)
	if old == nil {
		next.Pull.Details.Labels = ""
	} else if old.Pull.Details.Text != "" {
		next.Pull.Details = old.Pull.Details
	}
	if w.hasActivity(next, p) {
		w.recheck()
	}
}

// syncActivities starts the workflows for what has happened to a pull request at its recorded commit.
// It leaves a stored delivery pending.
func (w *worker) syncActivities(ctx context.Context, d *ci.Delivery, now forge.PullRequest) error {
	old := w.view().Head(w.id, now.Ref())
	if !w.repo().Actions || !old.Open() {
		return nil
	}
	if !now.Open {
		return w.startClosed(ctx, d, old, now)
	}
	_, delivered, _ := strings.Cut(d.Event, " ")
	details := w.details(now)
	activities := decide.Activities(old.Pull.Details, details, delivered)
	outdated := old.Commit != now.HeadCommit || old.Pull.BaseBranch != now.BaseBranch
	if outdated || (len(activities) == 0 && old.Pull.Details == details) {
		return nil
	}
	c := &change{head: *old, delivery: d, by: w.actor(d.Sender)}
	c.head.Pull = new(*old.Pull)
	c.head.Pull.Details = details
	c.head.Checks = slices.Clone(old.Checks)
	if w.fromOwnAccount(d) && len(activities) > 0 {
		c.note(ownEvent)
		activities = nil
	}
	for _, activity := range activities {
		if err := w.startActivity(ctx, c, activity); err != nil {
			return err
		}
	}
	op := &state.AdvanceRepo{Heads: []ci.Head{c.head}, Statuses: c.statuses}
	if d.Seq == 0 && len(d.Outcome) > 0 {
		op.Delivery = new(*d)
	}
	return w.advance(ctx, ci.System, op)
}

// activityRuns returns the runs that a type of activity starts at a head, with their checks.
func (w *worker) activityRuns(ctx context.Context, h ci.Head, a decide.Activity, sender string) (runs []submit.Request, _ error) {
	h.Checks = nil
	h.Pull = new(*h.Pull)
	h.Pull.Actions = []string{a.Type}
	h.Pull.Draft = h.Pull.Details.Draft
	if sender == dependabot.Login {
		h.StartedBy, h.Pull.ApprovedBy = sender, ""
	}
	files, err := w.workflows(ctx, &h)
	if err != nil || !slices.ContainsFunc(files, func(f decide.File) bool { return decide.Lists(f, a.Type) }) {
		return nil, err
	}
	e := decide.Event{Head: &h, Action: a.Type, IsSource: w.files.sources.Has}
	if decide.NeedsChanges(w.repo(), &h, files) {
		e.Changes, err = w.changes(ctx, &h, nil)
		if err != nil {
			return nil, err
		}
	}
	login := cmp.Or(sender, h.Pull.Author)
	facts, err := w.facts(ctx, &h, login)
	if err != nil {
		return nil, err
	}
	facts.source.Label = a.Label
	described, err := describe(ctx, w.forge, w.repo(), &h)
	if err != nil {
		return nil, err
	}
	for _, check := range decide.Checks(w.repo(), e, files) {
		if check.State != ci.CheckRun {
			continue
		}
		req := request(w.repo(), &h, ci.OnPullRequest, find(files, check.File))
		req.Key = key(w.id, h.Ref, strconv.FormatUint(h.Version, 10), a.Type, a.Label, check.File)
		req.Actor = w.actor(sender)
		req.Change = described
		req.Trigger.Check = check.Name
		req.Trigger.Login = login
		payloadHead := h
		if facts.pull.Merged {
			payloadHead.Commit = facts.pull.HeadCommit
		}
		req.Actions = facts.source.PullRequest(&payloadHead, a.Type, facts.pull)
		runs = append(runs, req)
	}
	return runs, nil
}

// startActivity starts the workflows that list an activity. Their runs replace their checks, but a
// run without work must not replace a result.
func (w *worker) startActivity(ctx context.Context, c *change, a decide.Activity) error {
	runs, err := w.activityRuns(ctx, c.head, a, c.delivery.Sender)
	for _, req := range runs {
		req.UnlessSkipped = slices.ContainsFunc(c.head.Checks, func(old ci.Check) bool { return old.File == req.Trigger.File && old.Run != "" })
		id, err := w.start(ctx, c.delivery, req)
		if errors.Is(err, submit.ErrSkipped) {
			c.note("%s: keeps its result, because %v", decide.Label(req.Trigger.File), err)
			continue
		}
		if reconcile.Temporary(err) {
			return err
		}
		check := ci.Check{Name: req.Trigger.Check, File: req.Trigger.File, State: ci.CheckRun, Run: id}
		if err != nil {
			check.State = ci.CheckRefused
			check.Message = brief(err.Error())
			c.statuses = append(c.statuses, check)
		}
		c.head.Checks = append(slices.DeleteFunc(c.head.Checks, func(old ci.Check) bool { return old.File == check.File }), check)
		c.head.Pull.Commented = true
	}
	return err
}

// startClosed starts the workflows that list closed. After a merge they run on its commit in the base branch.
// They keep the pull request's trust level, because its title and text can change after the review.
func (w *worker) startClosed(ctx context.Context, d *ci.Delivery, old *ci.Head, now forge.PullRequest) error {
	h := *old
	h.Commit = cmp.Or(now.MergeCommit, old.Commit)
	if now.Merged && dependabot.Starts(&h) { // whoever has merged it has accepted the dependency
		h.StartedBy = cmp.Or(d.Sender, ci.System.Name)
	}
	runs, err := w.activityRuns(ctx, h, decide.Activity{Type: forge.ActionClosed}, d.Sender)
	if err != nil && !reconcile.Temporary(err) { // the pull request must still be recorded as closed
		d.Outcome = append(d.Outcome, "cannot read the workflows for closed: "+brief(err.Error()))
		return nil
	}
	for _, req := range runs {
		req.Trigger.Check = ""
		if now.MergeCommit != "" {
			req.Source.Ref = forge.BranchPrefix + now.BaseBranch
		}
		if err := w.startUnreported(ctx, d, req); err != nil {
			return err
		}
	}
	return err
}

// startUnreported starts a run without a status, and notes a refusal in the delivery.
func (w *worker) startUnreported(ctx context.Context, d *ci.Delivery, req submit.Request) error {
	_, err := w.start(ctx, d, req)
	if err == nil || reconcile.Temporary(err) {
		return err
	}
	d.Outcome = append(d.Outcome, decide.Label(req.Trigger.File)+": not started: "+brief(err.Error()))
	return nil
}

// syncRelease starts the workflows for a change to the release of the tag d.Ref.
func (w *worker) syncRelease(ctx context.Context, d *ci.Delivery) error {
	r := w.repo()
	if w.hosted == nil || !r.Actions {
		return w.finish(ctx, d, "only GitHub Actions workflows have this event, and the link does not run them")
	}
	if w.fromOwnAccount(d) {
		return w.finish(ctx, d, ownEvent)
	}
	release, err := w.hosted.Release(ctx, r.Name, strings.TrimPrefix(d.Ref, forge.TagPrefix))
	if errors.Is(err, forge.ErrNotFound) || release.Draft {
		return w.finish(ctx, d, "the tag has no published release")
	}
	if err != nil {
		return err
	}
	commit, err := w.forge.Commit(ctx, r.Name, d.Ref)
	if err != nil {
		return err
	}
	d.Commit = commit.SHA
	h := &ci.Head{Ref: d.Ref, Commit: commit.SHA}
	files, err := w.workflows(ctx, h)
	if err != nil {
		return err
	}
	for _, f := range files {
		if f.Workflow == nil && len(f.Problems) > 0 {
			d.Outcome = append(d.Outcome, "invalid: "+brief(decide.Describe(f)))
		} else if err := w.startRelease(ctx, d, h, f, release); err != nil {
			return err
		}
	}
	if len(d.Outcome) == 0 {
		return w.finish(ctx, d, "no workflow lists this type of release")
	}
	return w.advance(ctx, ci.System, &state.AdvanceRepo{Delivery: d})
}

// releaseTypes returns GitHub's types that a delivery stands for. Gitea sends one event where GitHub sends three.
func (w *worker) releaseTypes(d *ci.Delivery, release forge.Release) []string {
	_, action, _ := strings.Cut(d.Event, " ")
	f := w.view().Forge(w.repo().Forge)
	switch {
	case f == nil || f.Kind != string(forge.Gitea) || action != "published":
		return []string{action}
	case release.Prerelease:
		return []string{action, "created", "prereleased"}
	}
	return []string{action, "created", "released"}
}

func (w *worker) startRelease(ctx context.Context, d *ci.Delivery, h *ci.Head, f decide.File, release forge.Release) error {
	if f.Workflow == nil || f.Workflow.Actions == nil {
		return nil
	}
	types := w.releaseTypes(d, release)
	i := slices.IndexFunc(types, func(kind string) bool { return slices.Contains(f.Workflow.Actions.ReleaseTypes, kind) })
	if i < 0 {
		return nil
	}
	source, err := eventSource(ctx, w.cfg, w.forge, w.repo(), d.Sender)
	if err != nil {
		return err
	}
	req := request(w.repo(), h, ci.OnRelease, f)
	req.Actor = w.actor(d.Sender)
	req.Trigger.Login = d.Sender
	req.Actions = source.Release(types[i], release)
	content := ""
	if types[i] == forge.ActionEdited {
		content = req.Actions.Payload
	}
	req.Key = key(w.id, "release", strconv.FormatInt(release.ID, 10), types[i], h.Commit, f.Path, content)
	req.Change, err = describe(ctx, w.forge, w.repo(), h)
	if err != nil {
		return err
	}
	return w.startUnreported(ctx, d, req)
}
