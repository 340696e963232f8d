//go:build e2e

package gitea_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
)

// topicRepo is a repository with a pull request from the branch team/topic into develop, which is not the default branch.
type topicRepo struct {
	*testing.T
	server *giteatest.Server
	client forge.Hosted
	name   string
	work   *forgetest.Clone
	head   string
}

const topic = "team/topic"

func newTopicRepo(t *testing.T, server *giteatest.Server, name string) *topicRepo {
	client, err := gitea.New(server.Config())
	if err != nil {
		t.Fatal(err)
	}
	r := &topicRepo{T: t, server: server, client: client, name: server.CreateRepo(t, name)}
	r.work = forgetest.NewClone(t, server.GitURL(r.name, forgetest.Writer))
	r.push("main")
	server.AwaitFirstPush(t, r.name)
	r.push("develop")
	r.head = r.push(topic)
	r.open(topic, "develop")
	r.setDeletion(true)
	return r
}

func (r *topicRepo) push(branch string) string {
	commit := r.work.Commit("Change", map[string]string{"file": time.Now().String()})
	r.work.Push("HEAD:refs/heads/" + branch)
	return commit
}

func (r *topicRepo) open(branch, base string) {
	r.await("the branch", func() bool {
		var branches []struct{ Name string }
		r.server.Call(r, forgetest.Owner, "GET /repos/"+r.name+"/branches", nil, &branches)
		for _, b := range branches {
			if b.Name == branch {
				return true
			}
		}
		return false
	})
	r.server.Call(r, forgetest.Writer, "POST /repos/"+r.name+"/pulls", map[string]string{"title": branch, "head": branch, "base": base}, nil)
}

func (r *topicRepo) setDeletion(on bool) {
	r.server.Call(r, forgetest.Owner, "PATCH /repos/"+r.name, map[string]bool{"has_pull_requests": true, "default_delete_branch_after_merge": on}, nil)
}

func (r *topicRepo) await(what string, done func() bool) {
	for tick, deadline := time.Tick(100*time.Millisecond), time.Now().Add(time.Minute); !done(); <-tick {
		if time.Now().After(deadline) {
			r.Fatalf("timed out waiting for %s", what)
		}
	}
}

func (r *topicRepo) pull(number int) forge.PullRequest {
	p, err := r.client.PullRequest(r.Context(), r.name, number)
	if err != nil {
		r.Fatal(err)
	}
	return p
}

func (r *topicRepo) exists() bool {
	return r.work.Git("ls-remote", "origin", "refs/heads/"+topic) != ""
}

//test:long
func TestE2EGiteaBranches(t *testing.T) {
	t.Parallel()
	server := giteatest.Start(t, giteatest.Options{})
	for i, tt := range []struct {
		name    string
		prepare func(*topicRepo, *forge.PullRequest)
	}{
		{"the setting is off", func(r *topicRepo, _ *forge.PullRequest) { r.setDeletion(false) }},
		{"the branch has moved", func(r *topicRepo, _ *forge.PullRequest) { r.push(topic) }},
		{"a fork has a branch of that name", func(_ *topicRepo, p *forge.PullRequest) { p.Fork = true }},
		{"another pull request is from it", func(r *topicRepo, _ *forge.PullRequest) { r.open(topic, "main") }},
		{"the branch is protected", func(r *topicRepo, _ *forge.PullRequest) {
			server.Call(r, forgetest.Owner, "POST /repos/"+r.name+"/branch_protections", map[string]string{"rule_name": "team/*"}, nil)
		}},
	} {
		t.Run("kept: "+tt.name, func(t *testing.T) {
			t.Parallel()
			r := newTopicRepo(t, server, fmt.Sprint("kept", i))
			merged := r.merge()
			tt.prepare(r, &merged)
			r.cleanUp(merged)
			if !r.exists() {
				t.Error("the branch was deleted")
			}
		})
	}

	t.Run("a stacked pull request survives", func(t *testing.T) {
		t.Parallel()
		r := newTopicRepo(t, server, "stacked")
		r.push("next")
		r.open("next", topic)
		merged := r.merge()
		r.cleanUp(merged)
		r.cleanUp(merged)
		if stacked := r.pull(2); r.exists() || !stacked.Open || stacked.BaseBranch != "develop" {
			t.Errorf("the branch exists: %t; the stacked pull request is %+v", r.exists(), stacked)
		}
	})

	t.Run("comments and pushes are ordered", func(t *testing.T) {
		t.Parallel()
		r := newTopicRepo(t, server, "pushes")
		early := r.comment()
		if !r.pushedBefore(r.head, early) {
			t.Error("a comment on a new pull request is not about its head")
		}
		r.work.Commit("First of two", map[string]string{"other": "x"})
		r.awaitPush(r.push(topic), early)
		r.work.Git("reset", "--hard", r.head)
		rewritten := r.work.Commit("Rewrite", map[string]string{"other": "y"})
		r.work.Push("+HEAD:refs/heads/" + topic)
		r.awaitPush(rewritten, early)
	})
}

func (r *topicRepo) comment() forge.Comment {
	return forge.Comment{ID: r.server.AddComment(r, r.name, 1, forgetest.Writer, "/merge")}
}

func (r *topicRepo) pushedBefore(commit string, c forge.Comment) bool {
	before, err := r.client.PushedBefore(r.Context(), r.name, forge.PullRequest{Number: 1, HeadCommit: commit}, c)
	if err != nil {
		r.Fatal(err)
	}
	return before
}

// awaitPush waits until a new comment is about a commit, and checks that an earlier one is not.
func (r *topicRepo) awaitPush(commit string, early forge.Comment) {
	r.await("the record of the push", func() bool { return r.pushedBefore(commit, r.comment()) })
	if r.pushedBefore(commit, early) {
		r.Error("a comment is about a later push")
	}
}

func (r *topicRepo) merge() forge.PullRequest {
	// Gitea refuses every merge until it has checked for conflicts.
	r.await("the merge", func() bool { return r.client.Merge(r.Context(), r.name, 1, r.head, false) == nil })
	return r.pull(1)
}

func (r *topicRepo) cleanUp(p forge.PullRequest) {
	err := r.client.(forge.BranchCleanup).DeleteMergedBranch(r.Context(), r.name, p)
	if err != nil {
		r.Fatal(err)
	}
}
