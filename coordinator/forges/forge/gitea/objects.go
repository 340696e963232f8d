package gitea

import (
	"cmp"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

// The types of this file are the parts of Gitea's JSON objects that Slipway reads,
// in API responses and in webhooks alike.

type user struct {
	ID    int64
	Login string
}

// Gitea's system accounts, such as that of Actions, have negative IDs.
func (u user) convert() forge.User { return forge.User{ID: u.ID, Login: u.Login, Bot: u.ID < 0} }

type repository struct {
	ID            int64
	FullName      string `json:"full_name"`
	DefaultBranch string `json:"default_branch"`
	HTMLURL       string `json:"html_url"`
	Private       bool
	// Internal marks a public repository of an owner who is not public.
	Internal    bool
	Permissions struct{ Admin bool }
}

type gitRef struct {
	Ref    string
	Object struct{ SHA string }
}

type pullBranch struct {
	// Label is the branch name. The field "ref" is not, once the branch is deleted.
	Label string
	SHA   string
	Repo  repository
}

type pullRequest struct {
	Number      int
	Title, Body string
	User        user
	HTMLURL     string `json:"html_url"`
	State       string
	Merged      bool
	Draft       bool
	Head, Base  pullBranch
	Labels      []struct{ Name string }
	MergeCommit string    `json:"merge_commit_sha"`
	MergedAt    time.Time `json:"merged_at"`
	MergeBase   string    `json:"merge_base"`
	Created     time.Time `json:"created_at"`
	Updated     time.Time `json:"updated_at"`
}

func (p pullRequest) convert() forge.PullRequest {
	var labels []string
	for _, label := range p.Labels {
		labels = append(labels, label.Name)
	}
	if p.Merged { // Gitea reports the present tip, which already has the changes
		p.Base.SHA = cmp.Or(p.MergeBase, p.Base.SHA)
	}
	return forge.PullRequest{
		Number: p.Number, Title: p.Title, Body: p.Body, Author: p.User.convert(), WebURL: p.HTMLURL,
		Open: p.State == "open", Merged: p.Merged, Draft: p.Draft,
		// With the AGit flow, any reader can push a pull request into the base
		// repository itself. It has no branch there, and counts as a fork.
		Fork:     p.Head.Repo.ID == 0 || p.Head.Repo.ID != p.Base.Repo.ID || p.Head.Label == "",
		HeadRepo: p.Head.Repo.FullName, HeadBranch: p.Head.Label, HeadCommit: p.Head.SHA,
		BaseBranch: p.Base.Label, BaseCommit: p.Base.SHA, Created: p.Created, Updated: p.Updated, MergeCommit: p.MergeCommit,
		MergedAt: p.MergedAt, Labels: labels,
	}
}

type comment struct {
	ID      int64
	User    user
	Body    string
	HTMLURL string `json:"html_url"`
	// PullURL is empty for a comment on an issue.
	PullURL string    `json:"pull_request_url"`
	Created time.Time `json:"created_at"`
	Updated time.Time `json:"updated_at"`
}

func (c comment) convert() forge.Comment {
	return forge.Comment{
		ID: c.ID, Number: hosted.NumberFromURL(c.PullURL), Author: c.User.convert(), Body: c.Body, WebURL: c.HTMLURL,
		Created: c.Created, Edited: c.Updated.After(c.Created),
	}
}

type commitStatus struct {
	Context     string `json:"context"`
	Description string `json:"description"`
	TargetURL   string `json:"target_url"`
}

type storedStatus struct {
	commitStatus
	ID    int64
	State string `json:"status"` // requests call it "state"
}
