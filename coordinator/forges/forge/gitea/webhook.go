package gitea

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

var hookEvents = []string{
	"push", "delete", "release", "pull_request_only", "pull_request_sync", "pull_request_comment", "pull_request_review",
	"pull_request_label", "pull_request_assign", "pull_request_milestone", "pull_request_review_request",
}

const jobEvent = "workflow_job"

func (c *client) InstallWebhook(ctx context.Context, repo, url, secret string) error {
	if _, _, err := forge.SplitRepo(repo); err != nil {
		return err
	}
	return c.installHook(ctx, "/repos/"+repo, hookEvents, url, secret)
}

// installHook replaces an existing webhook of the repository or organization at owner, because Gitea's
// API can neither read nor change its secret. The new one comes first, so that no event is lost.
func (c *client) installHook(ctx context.Context, owner string, events []string, url, secret string) error {
	if secret == "" {
		return fmt.Errorf("%w: a webhook needs a secret", forge.ErrInvalid)
	}
	defer c.locks.Lock(owner + "/hooks")()
	var created struct{ ID int64 }
	_, err := c.api.send(ctx, http.MethodPost, owner+"/hooks", map[string]any{
		"type": "gitea", "active": true, "events": events,
		"config": map[string]string{"url": url, "content_type": "json", "secret": secret},
	}, &created)
	if err != nil {
		return err
	}
	return c.removeHooks(ctx, owner, url, func(id int64) bool { return id < created.ID })
}

func (c *client) RemoveWebhook(ctx context.Context, repo, url string) error {
	if _, _, err := forge.SplitRepo(repo); err != nil {
		return err
	}
	return c.removeHooks(ctx, "/repos/"+repo, url, func(int64) bool { return true })
}

func (c *client) removeHooks(ctx context.Context, owner, url string, remove func(id int64) bool) error {
	hooks, err := listPath[struct {
		ID     int64
		Config struct{ URL string }
	}](ctx, c.api, owner+"/hooks", nil)
	if err != nil {
		return err
	}
	for _, hook := range hooks {
		if hook.Config.URL != url || !remove(hook.ID) {
			continue
		}
		_, err := c.api.send(ctx, http.MethodDelete, fmt.Sprint(owner, "/hooks/", hook.ID), nil, nil)
		if err != nil && !errors.Is(err, forge.ErrNotFound) {
			return err
		}
	}
	return nil
}

type payload struct {
	Action     string
	Repository repository
	Sender     user

	Ref           string
	RefType       string `json:"ref_type"`
	Before, After string
	HeadCommit    struct{ ID string } `json:"head_commit"`

	PullRequest pullRequest `json:"pull_request"`
	IsPull      bool        `json:"is_pull"`
	Issue       struct{ Number int }
	Comment     comment
	Release     hosted.ReleasePayload
	Job         workflowJob `json:"workflow_job"`
}

func (c *client) ParseWebhook(header http.Header, body []byte, secret string) (forge.Event, error) {
	field := func(name string) string { return cmp.Or(header.Get("X-Gitea-"+name), header.Get("X-Forgejo-"+name)) }
	if err := hosted.Verify(body, secret, field("Signature")); err != nil {
		return forge.Event{}, err
	}
	var p payload
	if err := hosted.Decode(body, &p); err != nil {
		return forge.Event{}, err
	}
	event := forge.Event{
		Delivery: field("Delivery"), Kind: forge.EventOther, Name: field("Event"), Action: p.Action,
		Repo: p.Repository.FullName, RepoID: p.Repository.ID, Sender: p.Sender.convert(),
	}
	switch event.Name {
	case "push":
		hosted.SetPush(&event, p.Ref, p.Before, p.After, p.HeadCommit.ID)
	case "delete":
		prefix := map[string]string{"branch": forge.BranchPrefix, "tag": forge.TagPrefix}[p.RefType]
		hosted.SetPush(&event, prefix+p.Ref, "", "", "")
	case "release":
		hosted.SetRelease(&event, p.Release)
		if p.Action == "updated" {
			event.Action = forge.ActionEdited
		}
	case "pull_request":
		event.Kind, event.PullRequest = forge.EventPullRequest, new(p.PullRequest.convert())
		if p.Action == "synchronized" {
			event.Action = forge.ActionSynchronize
		}
	case "pull_request_approved", "pull_request_rejected":
		event.Kind, event.Action, event.PullRequest = forge.EventPullRequest, forge.ActionReviewed, new(p.PullRequest.convert())
	case jobEvent:
		event.Kind, event.Job = forge.EventJob, new(p.Job.convert())
	case "issue_comment":
		if p.IsPull && p.Action == "created" {
			event.Kind, event.Comment = forge.EventComment, new(p.Comment.convert())
			event.Comment.Number = p.Issue.Number
		}
	}
	return hosted.Validate(event)
}
