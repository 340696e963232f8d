package githubtest

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

var logins = []string{forgetest.Owner, forgetest.Writer, forgetest.Reader, forgetest.Outsider, forgetest.BotLogin, appLogin, "dependabot[bot]"}

type repository struct {
	id          int64
	name        string
	url         string
	dir         string
	permissions map[string]forge.Permission
	// issues includes the pull requests, which share their numbers.
	issues   []*issue
	comments []*comment
	hooks    []*hook
	// statuses and checks are stored as their JSON objects, by commit.
	statuses map[string][]object
	checks   map[string][]object
	// reported has an entry for each write to either.
	reported map[string][]forgetest.Reported
	activity []object
	// upToDate is the protection rule "require branches to be up to date" of main.
	upToDate bool
	rules    Rules
	jobs     []*Job
	runners  []*runner
	// lastRunner is the ID of the newest runner.
	lastRunner int64
	// responses are those that a Virtual can repeat, by URL and permission.
	responses map[string]*reply
}

type issue struct {
	number           int
	title, author    string
	closed           bool
	created, updated time.Time
	// head is nil unless the issue is a pull request.
	head                           *repository
	branch, headCommit, baseCommit string
	base, mergeCommit              string
	reviews, events                []object
}

type comment struct {
	id               int64
	issue            *issue
	author, body     string
	created, updated time.Time
}

type hook struct {
	id          int64
	url, secret string
	events      []string
}

// permission is none if the repository does not exist.
func (r *repository) permission(caller identity) forge.Permission {
	switch {
	case r == nil || caller.only != "" && caller.only != r.name:
		return forge.PermissionNone
	case caller.readOnly:
		return min(r.permissions[caller.login], forge.PermissionRead)
	default:
		return r.permissions[caller.login]
	}
}

func (r *repository) issue(number int64) *issue {
	if number < 1 || number > int64(len(r.issues)) {
		return nil
	}
	return r.issues[number-1]
}

func (r *repository) comment(id int64) *comment {
	if i := slices.IndexFunc(r.comments, func(c *comment) bool { return c.id == id }); i >= 0 {
		return r.comments[i]
	}
	return nil
}

func userJSON(login string) object {
	kind := "User"
	if strings.HasSuffix(login, "[bot]") {
		kind = "Bot"
	}
	return object{"id": slices.Index(logins, login) + 1, "login": login, "type": kind}
}

func (r *repository) json() object {
	owner, name, _ := strings.Cut(r.name, "/")
	return object{
		"id": r.id, "name": name, "full_name": r.name, "owner": userJSON(owner), "private": true, "default_branch": "main",
		"html_url": r.url, "clone_url": r.url + ".git",
	}
}

func (r *repository) pullJSON(p *issue) object {
	state := "open"
	if p.closed {
		state = "closed"
	}
	pull := object{
		"number": p.number, "title": p.title, "user": userJSON(p.author), "state": state, "draft": false, "merged_at": nil,
		"html_url": fmt.Sprint(r.url, "/pull/", p.number), "created_at": timestamp(p.created), "updated_at": timestamp(p.updated),
		"head": object{"ref": p.branch, "sha": p.headCommit, "repo": p.head.json()},
		"base": object{"ref": p.base, "sha": p.baseCommit, "repo": r.json()},
	}
	if p.mergeCommit != "" {
		pull["merged_at"], pull["merge_commit_sha"] = timestamp(p.updated), p.mergeCommit
	}
	return pull
}

func (r *repository) commentJSON(c *comment) object {
	kind := "issues"
	if c.issue.head != nil {
		kind = "pull"
	}
	return object{
		"id": c.id, "user": userJSON(c.author), "body": c.body, "created_at": timestamp(c.created), "updated_at": timestamp(c.updated),
		"html_url":  fmt.Sprintf("%s/%s/%d#issuecomment-%d", r.url, kind, c.issue.number, c.id),
		"issue_url": fmt.Sprintf("%s/api/v3/repos/%s/issues/%d", strings.TrimSuffix(r.url, "/"+r.name), r.name, c.issue.number),
	}
}

func (h *hook) configJSON() object {
	return object{"url": h.url, "content_type": "json", "secret": "********"}
}

func (h *hook) json() object {
	return object{"id": h.id, "name": "web", "active": true, "events": h.events, "config": h.configJSON()}
}

func mapped[T any](items []T, convert func(T) object) (objects []object) {
	for _, item := range items {
		if o := convert(item); o != nil {
			objects = append(objects, o)
		}
	}
	return objects
}

// text returns a string property, or "".
func text(o object, name string) string {
	s, _ := o[name].(string)
	return s
}

// child returns an object property, or nil.
func child(o object, name string) object {
	c, _ := o[name].(object)
	return c
}
