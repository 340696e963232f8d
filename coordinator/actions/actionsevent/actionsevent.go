// Package actionsevent describes what started a run as GitHub does, for the context github.event.
//
// A payload is built from what the forge's API says, and never copied from a webhook. It is
// therefore the same on every forge and for an event that a poll found, and its size is bounded.
package actionsevent

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The limits of a payload, which every run of an event stores. The sizes are in bytes.
const (
	maxText    = 16 << 10 // a pull request's body, and the message of the head commit
	maxMessage = 512      // of each entry of commits
	maxLine    = 256      // a title, a name or a label
	maxCommits = 20
	maxLabels  = 100
)

type object = map[string]any

// Source is the repository of an event, and the user who caused it.
type Source struct {
	Link *ci.Repo
	// Forge is nil for plain git.
	Forge   *ci.Forge
	Private bool
	// Name is OWNER/NAME. If it is empty, the link decides.
	Name string
	// Sender is a login, or empty if it is unknown.
	Sender string
	// Label is the label that the sender has added to a pull request or removed from it.
	Label string
}

// Push returns the event of a branch or tag that moved to h. The commits are the new ones, newest first, and include the head.
func (s Source) Push(h *ci.Head, commits []forge.LogCommit) *ci.ActionsRun {
	payload := object{
		"ref": h.Ref, "before": orZero(h.Before, h.Commit), "after": h.Commit, "created": h.Before == "", "deleted": false,
	}
	list := []object{}
	for i, c := range commits {
		if c.SHA == h.Commit {
			payload["head_commit"] = s.commit(c, maxText)
		}
		if i < maxCommits && strings.HasPrefix(h.Ref, forge.BranchPrefix) {
			list = append(list, s.commit(c, maxMessage))
		}
	}
	slices.Reverse(list)
	payload["commits"], payload["pusher"] = list, object{"name": s.Sender}
	if s.Link.WebURL != "" && h.Before != "" {
		payload["compare"] = s.Link.WebURL + "/compare/" + h.Before + "..." + h.Commit
	}
	return s.event("push", payload)
}

// PullRequest returns the event of a pull request at h. The commit and the branches are those of h,
// because the pull request may have changed since Slipway decided to run it.
func (s Source) PullRequest(h *ci.Head, action string, p forge.PullRequest) *ci.ActionsRun {
	labels := []object{}
	for _, name := range p.Labels[:min(len(p.Labels), maxLabels)] {
		labels = append(labels, object{"name": text(name, maxLine)})
	}
	base, head := s.repository(), object(nil) // the repository of a deleted fork is null
	if !h.Pull.Fork {
		head = base
	} else if p.HeadRepo != "" {
		head = s.named(p.HeadRepo)
		head["fork"] = true
	}
	pull := object{
		"number": h.Pull.Number, "title": text(p.Title, 4*maxLine), "body": nil, "state": "open", "draft": h.Pull.Draft, "merged": false,
		"labels": labels, "user": user(p.Author), "html_url": p.WebURL, "created_at": stamp(p.Created), "updated_at": stamp(p.Updated),
		"head": branch(head, h.Pull.HeadBranch, h.Commit), "base": branch(base, h.Pull.BaseBranch, p.BaseCommit),
	}
	if action == forge.ActionClosed {
		pull["state"] = "closed"
		pull["merged"] = p.Merged
		pull["merge_commit_sha"] = p.MergeCommit
	}
	if p.Body != "" {
		pull["body"] = text(p.Body, maxText)
	}
	payload := object{"action": action, "number": h.Pull.Number, "pull_request": pull}
	if s.Label != "" {
		payload["label"] = object{"name": text(s.Label, maxLine)}
	}
	if action == ci.ActionSynchronize {
		payload["before"], payload["after"] = orZero(h.Before, h.Commit), h.Commit
	}
	return s.event("pull_request", payload)
}

// Release returns the event of a release. Its API addresses are at the job endpoint.
func (s Source) Release(action string, r forge.Release) *ci.ActionsRun {
	address := fmt.Sprintf("%s%s/repos/%s/releases/%d", jobendpoint.URL, jobendpoint.APIPath, s.name(), r.ID)
	return s.event("release", object{"action": action, "release": object{
		"id": r.ID, "tag_name": r.Tag, "target_commitish": text(r.Target, maxLine), "name": text(r.Name, maxLine), "body": text(r.Body, maxText),
		"draft": r.Draft, "prerelease": r.Prerelease, "author": user(r.Author), "created_at": stamp(r.Created), "published_at": stamp(r.Published),
		"html_url": r.WebURL, "url": address, "assets_url": address + "/assets", "upload_url": address + "/assets{?name,label}",
	}})
}

// MergeGroup returns the event of the merge queue's test of a pull request. h has the merge onto the commit base.
func (s Source) MergeGroup(h *ci.Head, base string) *ci.ActionsRun {
	return s.event("merge_group", object{"action": "checks_requested", "merge_group": object{
		"head_sha": h.Commit, "head_ref": fmt.Sprintf("%sgh-readonly-queue/%s/pr-%d-%s", forge.BranchPrefix, h.Pull.BaseBranch, h.Pull.Number, base),
		"base_sha": base, "base_ref": forge.BranchPrefix + h.Pull.BaseBranch, "head_commit": object{"id": h.Commit},
	}})
}

// Schedule returns the event of a workflow file's schedule.
func (s Source) Schedule(file, cron string) *ci.ActionsRun {
	return s.event("schedule", object{"schedule": cron, "workflow": file})
}

// Dispatch returns the event of a run that a user or a trigger step starts. Submitting it adds the inputs.
func (s Source) Dispatch(file, ref string) *ci.ActionsRun {
	return s.event("workflow_dispatch", object{"ref": ref, "workflow": file})
}

// Repeat returns the event of a run that a user starts like r. It is nil if r is not of a linked Actions workflow.
func Repeat(r *ci.Run, sender string) *ci.ActionsRun {
	if r.Actions == nil || r.Trigger == nil {
		return nil
	}
	var earlier struct{ Repository json.RawMessage }
	_ = json.Unmarshal([]byte(r.Actions.Payload), &earlier) // without it, the repository is null
	return &ci.ActionsRun{
		Event: "workflow_dispatch", Repository: r.Actions.Repository, ServerURL: r.Actions.ServerURL, APIURL: r.Actions.APIURL, Actor: sender,
		Payload: encode(object{
			"ref": r.Source.Ref, "workflow": r.Trigger.File, "repository": earlier.Repository, "sender": user(forge.User{Login: sender}),
		}),
	}
}

func (s Source) event(name string, payload object) *ci.ActionsRun {
	payload["repository"] = s.repository()
	if s.Sender != "" {
		payload["sender"] = user(forge.User{Login: s.Sender})
	}
	run := &ci.ActionsRun{Event: name, Payload: encode(payload), Repository: s.name(), Actor: s.Sender}
	if s.Forge != nil {
		run.ServerURL, run.APIURL = s.serverURL(), s.apiURL()
	}
	return run
}

// name returns OWNER/NAME. The tenant owns a repository whose URL names no owner.
func (s Source) name() string {
	if s.Name != "" {
		return s.Name
	}
	name := s.Link.Name
	if s.Forge == nil {
		name = ci.RepoName(ci.Source{Repo: s.Link.URL}, nil)
	}
	if !strings.Contains(name, "/") {
		name = string(s.Link.Tenant) + "/" + name
	}
	return name
}

func (s Source) serverURL() string { return strings.TrimSuffix(s.Forge.URL, "/") }

func (s Source) apiURL() string {
	host, secure := strings.CutPrefix(s.serverURL(), "https://")
	switch {
	case s.Forge.Kind != string(forge.GitHub):
		return s.serverURL() + "/api/v1"
	case secure && (host == "github.com" || strings.HasSuffix(host, ".ghe.com")):
		return "https://api." + host
	default:
		return s.serverURL() + "/api/v3"
	}
}

func (s Source) repository() object {
	repo := s.named(s.name())
	repo["default_branch"], repo["private"], repo["clone_url"] = s.Link.DefaultBranch, s.Private, s.Link.URL
	if s.Forge != nil {
		repo["id"], repo["html_url"] = s.Link.ForgeID, s.Link.WebURL
	}
	return repo
}

// named returns what the name of a repository on the same server says about it.
func (s Source) named(fullName string) object {
	owner, name, _ := strings.Cut(fullName, "/")
	repo := object{"full_name": fullName, "name": name, "owner": object{"login": owner, "name": owner}, "fork": false}
	if s.Forge != nil {
		repo["html_url"], repo["clone_url"] = s.serverURL()+"/"+fullName, s.serverURL()+"/"+fullName+".git"
	}
	return repo
}

func (s Source) commit(c forge.LogCommit, limit int) object {
	author := object{"name": text(c.Author, maxLine), "email": text(c.Email, maxLine)}
	if c.Login != "" {
		author["username"] = c.Login
	}
	commit := object{"id": c.SHA, "message": text(strings.TrimRight(c.Message, "\n"), limit), "timestamp": stamp(c.Time), "author": author}
	if s.Link.WebURL != "" {
		commit["url"] = s.Link.WebURL + "/commit/" + c.SHA
	}
	return commit
}

func branch(repo object, name, commit string) object {
	b := object{"ref": name, "sha": commit, "repo": repo, "label": name}
	if owner, ok := repo["owner"].(object); ok {
		b["user"], b["label"] = owner, owner["login"].(string)+":"+name
	}
	return b
}

func user(u forge.User) object {
	out := object{"login": u.Login, "type": "User"}
	if u.Bot || strings.HasSuffix(u.Login, "[bot]") {
		out["type"] = "Bot"
	}
	if u.ID != 0 {
		out["id"] = u.ID
	}
	return out
}

// orZero returns commit, or git's name for no commit in the length of another.
func orZero(commit, like string) string { return cmp.Or(commit, strings.Repeat("0", len(like))) }

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// text returns at most limit bytes of a user's text. It drops the control characters that are not white
// space, which a variable may be unable to hold and which JSON spells with six bytes.
func text(s string, limit int) string {
	return ci.Cut(strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\r' && r != '\t' {
			return -1
		}
		return r
	}, ci.Cut(s, limit)), limit)
}

func encode(payload object) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(payload) // plain data cannot fail
	return strings.TrimSuffix(b.String(), "\n")
}
