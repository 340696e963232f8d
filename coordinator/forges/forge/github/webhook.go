package github

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	gh "github.com/google/go-github/v94/github"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

// hookEvents omits re-run requests. GitHub sends them to every App that can write checks.
var hookEvents = []string{"push", "pull_request", "issue_comment"}

// reviewEvent is optional for an App: without it, the merge queue finds reviews by polling.
const reviewEvent = "pull_request_review"

func (c *client) InstallWebhook(ctx context.Context, repo, url, secret string) error {
	owner, name, err := forge.SplitRepo(repo)
	if err != nil {
		return err
	}
	if c.app == nil {
		return c.installHook(ctx, owner, name, append(slices.Clone(hookEvents), reviewEvent, releaseEvent), url, secret)
	}
	if err := c.checkInstallation(ctx, repo, hookEvents); err != nil {
		return err
	}
	return c.app.configureHook(ctx, url, secret)
}

func hookConfig(url, secret string) (*gh.HookConfig, error) {
	if secret == "" {
		return nil, fmt.Errorf("%w: a webhook needs a secret", forge.ErrInvalid)
	}
	return &gh.HookConfig{URL: &url, Secret: &secret, ContentType: new("json")}, nil
}

// configureHook points the App's one webhook at url.
func (a *app) configureHook(ctx context.Context, url, secret string) error {
	config, err := hookConfig(url, secret)
	if err != nil {
		return err
	}
	_, _, err = a.api.Apps.UpdateHookConfig(ctx, *config)
	if errors.Is(err, forge.ErrNotFound) {
		return fmt.Errorf("%w: the App has no webhook; select Active under Webhook in the App's settings", forge.ErrInvalid)
	}
	return hosted.Classify(err)
}

// installHook creates or updates a webhook of a repository or, without a name, an organization.
func (c *client) installHook(ctx context.Context, owner, name string, events []string, url, secret string) error {
	config, err := hookConfig(url, secret)
	if err != nil {
		return err
	}
	defer c.locks.Lock(owner + "/" + name + "/hooks")()
	ids, err := c.hooks(ctx, owner, name, url)
	if err != nil {
		return err
	}
	hook := &gh.Hook{Config: config, Events: events, Active: new(true)}
	_, err = callOn(ctx, c, owner, name, func(t target) (*gh.Hook, *gh.Response, error) {
		switch {
		case name == "" && len(ids) > 0:
			return t.Organizations.EditHook(ctx, owner, ids[0], hook)
		case name == "":
			return t.Organizations.CreateHook(ctx, owner, hook)
		case len(ids) > 0:
			return t.Repositories.EditHook(ctx, owner, name, ids[0], hook)
		}
		return t.Repositories.CreateHook(ctx, owner, name, hook)
	})
	return err
}

// CheckPermissions checks only an App. GitHub does not say what a fine-grained token may do.
func (c *client) CheckPermissions(ctx context.Context, repo string) error {
	if c.app == nil {
		return nil
	}
	return c.checkInstallation(ctx, repo, nil)
}

// checkInstallation names the settings that the App lacks. The API cannot change
// them, and without them runs would start late or report nothing.
func (c *client) checkInstallation(ctx context.Context, repo string, events []string) error {
	owner, name, err := forge.SplitRepo(repo)
	if err != nil {
		return err
	}
	found, err := c.app.find(ctx, owner, name)
	if err != nil {
		return err
	}
	var missing []string
	permissions := found.GetPermissions()
	if permissions.GetChecks() != "write" {
		missing = append(missing, "write access to Checks")
	}
	if permissions.GetContents() == "" {
		missing = append(missing, "read access to Contents")
	}
	if permissions.GetPullRequests() != "write" {
		missing = append(missing, "write access to Pull requests")
	}
	for _, event := range events {
		if !slices.Contains(found.GetEvents(), event) {
			missing = append(missing, "the event "+event)
		}
	}
	return appLacks(owner, missing)
}

// appLacks returns the error for the settings that the App lacks, or nil if there are none.
func appLacks(owner string, missing []string) error {
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%w: the GitHub App lacks %s; change its settings and accept the change for %s", forge.ErrDenied, strings.Join(missing, ", "), owner)
}

func (c *client) RemoveWebhook(ctx context.Context, repo, url string) error {
	owner, name, err := forge.SplitRepo(repo)
	if err != nil {
		return err
	}
	return c.removeHooks(ctx, owner, name, url)
}

// removeHooks is the inverse of installHook.
func (c *client) removeHooks(ctx context.Context, owner, name, url string) error {
	if c.app != nil {
		return nil
	}
	ids, err := c.hooks(ctx, owner, name, url)
	if err != nil {
		return err
	}
	for _, id := range ids {
		_, err := callOn(ctx, c, owner, name, func(t target) (_ any, resp *gh.Response, err error) {
			if name == "" {
				resp, err = t.Organizations.DeleteHook(ctx, owner, id)
			} else {
				resp, err = t.Repositories.DeleteHook(ctx, owner, name, id)
			}
			return nil, resp, err
		})
		if err != nil && !errors.Is(err, forge.ErrNotFound) {
			return err
		}
	}
	return nil
}

// hooks returns the IDs of the webhooks of a repository or an organization that have this URL.
func (c *client) hooks(ctx context.Context, owner, name, url string) (ids []int64, _ error) {
	hooks, err := listOn(ctx, c, owner, name, func(t target, page gh.ListOptions) ([]*gh.Hook, *gh.Response, error) {
		if name == "" {
			return t.Organizations.ListHooks(ctx, owner, &page)
		}
		return t.Repositories.ListHooks(ctx, owner, name, &page)
	})
	for _, hook := range hooks {
		if hook.GetConfig().GetURL() == url {
			ids = append(ids, hook.GetID())
		}
	}
	return ids, err
}

// envelope has the fields that have the same type in all events.
type envelope struct {
	Action     string
	Sender     *gh.User
	Repository struct {
		ID       int64
		FullName string `json:"full_name"`
	}
	Release    hosted.ReleasePayload
	CheckRun   checkPayload `json:"check_run"`
	CheckSuite checkPayload `json:"check_suite"`
}

// checkPayload stands in for go-github's types, which reject the time format in
// GitHub's published re-run requests.
type checkPayload struct {
	Name       string
	HeadSHA    string `json:"head_sha"`
	ExternalID string `json:"external_id"`
	App        struct{ ID int64 }
}

func (c *client) ParseWebhook(header http.Header, body []byte, secret string) (forge.Event, error) {
	if err := hosted.Verify(body, secret, strings.TrimPrefix(header.Get(gh.SHA256SignatureHeader), "sha256=")); err != nil {
		return forge.Event{}, err
	}
	var e envelope
	if err := hosted.Decode(body, &e); err != nil {
		return forge.Event{}, err
	}
	event := forge.Event{
		Delivery: header.Get(gh.DeliveryIDHeader), Kind: forge.EventOther, Name: header.Get(gh.EventTypeHeader),
		Action: e.Action, Repo: e.Repository.FullName, RepoID: e.Repository.ID, Sender: convertUser(e.Sender),
	}
	var err error
	switch {
	case event.Name == "push":
		var p gh.PushEvent
		err = hosted.Decode(body, &p)
		hosted.SetPush(&event, p.GetRef(), p.GetBefore(), p.GetAfter(), p.GetHeadCommit().GetID())
	case event.Name == releaseEvent:
		hosted.SetRelease(&event, e.Release)
	case event.Name == "pull_request":
		var p gh.PullRequestEvent
		err = hosted.Decode(body, &p)
		event.Kind, event.PullRequest = forge.EventPullRequest, new(convertPull(p.PullRequest))
	case event.Name == reviewEvent && e.Action != "edited":
		var p struct {
			PullRequest *gh.PullRequest `json:"pull_request"`
		}
		err = hosted.Decode(body, &p)
		event.Kind, event.Action, event.PullRequest = forge.EventPullRequest, forge.ActionReviewed, new(convertPull(p.PullRequest))
	case event.Name == "issue_comment" && e.Action == "created":
		var p gh.IssueCommentEvent
		if err = hosted.Decode(body, &p); p.GetIssue().GetPullRequestLinks() != nil {
			event.Kind, event.Comment = forge.EventComment, new(convertComment(p.Comment))
		}
	case event.Name == jobEvent:
		var p struct {
			Job *gh.WorkflowJob `json:"workflow_job"`
		}
		err = hosted.Decode(body, &p)
		event.Kind, event.Job = forge.EventJob, new(convertJob(event.Repo, p.Job))
	case event.Name == "check_run" && e.Action == "rerequested":
		c.setRerun(&event, e.CheckRun)
	case event.Name == "check_suite" && e.Action == "rerequested":
		c.setRerun(&event, e.CheckSuite)
	}
	if err != nil {
		return forge.Event{}, err
	}
	return hosted.Validate(event)
}

// setRerun ignores the checks of other Apps.
func (c *client) setRerun(event *forge.Event, check checkPayload) {
	if c.app != nil && check.App.ID == c.app.id {
		event.Kind, event.Rerun = forge.EventRerun, &forge.Rerun{Commit: check.HeadSHA, Name: check.Name, ExternalID: check.ExternalID}
	}
}
