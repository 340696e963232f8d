package actions

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"strings"
	"unicode"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Bind completes a run that is about to be created: its Actions, its Group, and the Workflow, which gets the
// result of cancel-in-progress. given has the parameters that the caller has named. r.Actions may be nil for
// a run that a user starts; its event then has defaultBranch, or main if that is unknown.
func Bind(r *ci.Run, given map[string]string, runners []ci.ActionsRunner, defaultBranch string) error {
	w := *r.Workflow
	var a ci.ActionsRun
	if r.Actions != nil {
		a = *r.Actions
	}
	a.Event, a.Actor = cmp.Or(a.Event, w.Actions.Event), cmp.Or(a.Actor, r.CreatedBy.Name)
	a.Repository = cmp.Or(a.Repository, RepositoryName(r))
	a.Runners, a.Pins, r.Actions = runners, pins(w.Actions), &a
	a.Payload = cmp.Or(a.Payload, defaultPayload(r, cmp.Or(defaultBranch, "main")))
	file := &w.Actions.Files[0]
	for _, input := range file.Inputs {
		required := input.Required || input.Type == typeEnvironment // an empty name has no gates
		if _, named := given[input.Name]; a.Event == w.Actions.Event && required && input.Default == "" && !named {
			return ci.FieldErrorf(ci.Invalid, input.Name, "cannot run %s: input %[2]s is required (--param %[2]s=VALUE)", w.Name, input.Name)
		}
	}
	s, err := rootScope(r, r.Params)
	if err != nil {
		return ci.FieldErrorf(ci.Invalid, "params", "cannot run %s: %w", w.Name, err)
	}
	w.Concurrency, r.Workflow = nil, &w
	if file.Concurrency == nil {
		return nil
	}
	group, preempt, err := concurrency(r, file.Concurrency, s)
	if err != nil {
		return ci.FieldErrorf(ci.Invalid, "workflow_yaml", "cannot start %s: concurrency: %w", w.Name, err)
	}
	if r.Group = group; group != "" {
		w.Concurrency = &ci.Concurrency{Group: file.Concurrency.Group, Limit: 1, OnConflict: ci.ConflictCancelQueued}
		if preempt {
			w.Concurrency.OnConflict = ci.ConflictCancelRunning
		}
	}
	return nil
}

var notInName = regexp.MustCompile(`[^\w.-]+|^\.+$`)

// RepositoryName returns OWNER/NAME for any source. The tenant stands in for a missing owner.
func RepositoryName(r *ci.Run) string {
	owner, name := path.Split(ci.RepoName(r.Source, r.Change))
	owner = cmp.Or(strings.TrimSuffix(owner, "/"), string(r.Tenant))
	return notInName.ReplaceAllString(owner, "-") + "/" + notInName.ReplaceAllString(cmp.Or(name, "workspace"), "-")
}

// pins lists the commits of the reusable workflows of other repositories.
func pins(w *ci.ActionsWorkflow) (all []ci.ActionPin) {
	seen := map[ci.ActionPin]bool{}
	for i := range w.Files {
		ref, remote := parseRemote(w.Files[i].Path)
		if pin := (ci.ActionPin{Repo: ref.Repo, Ref: ref.Ref, Commit: w.Files[i].Commit}); remote && pin.Commit != "" && !seen[pin] {
			all, seen[pin] = append(all, pin), true
		}
	}
	return all
}

// defaultPayload is github.event for a run that no forge has started.
func defaultPayload(r *ci.Run, defaultBranch string) string {
	owner, name, _ := strings.Cut(r.Actions.Repository, "/")
	event := object{
		"ref": refOf(r), "sender": object{"login": r.Actions.Actor},
		"repository": object{"name": name, "full_name": r.Actions.Repository, "owner": object{"login": owner}, "default_branch": defaultBranch},
	}
	if r.Actions.Event == eventPush && r.Source.SHA != "" {
		commit := object{"id": r.Source.SHA}
		if r.Change != nil {
			commit["message"], commit["author"] = r.Change.Subject, object{"name": r.Change.Author}
		}
		event["after"], event["head_commit"] = r.Source.SHA, commit
	}
	return encode(event)
}

// concurrency evaluates a concurrency key. As on GitHub, a group belongs to its repository and ignores case, and
// the empty group limits nothing. A fork chooses its group freely, and so must not share it with other runs.
func concurrency(r *ci.Run, c *ci.ActionsConcurrency, s scope) (group string, preempt bool, err error) {
	if group, err = s.text(c.Group); err != nil {
		return "", false, err
	}
	if group = strings.ToLower(strings.Join(strings.Fields(group), " ")); group == "" {
		return "", false, nil
	}
	if len(group) > maxGroup || strings.ContainsFunc(group, unicode.IsControl) {
		return "", false, fmt.Errorf("the group %q must be printable and have at most %d bytes", brief(group), maxGroup)
	}
	if preempt, err = s.boolean(c.CancelInProgress, false); err != nil {
		return "", false, fmt.Errorf("cancel-in-progress: %w", err)
	}
	group += " (" + brief(r.Actions.Repository) + ")"
	if r.Try != nil { // it must not cancel or delay another run
		group += " (try " + string(r.ID) + ")"
	}
	if r.Trust == ci.TrustUntrusted && r.Trigger != nil {
		group += fmt.Sprintf(" (fork #%d)", r.Trigger.PullRequest)
	}
	return group, preempt, nil
}
