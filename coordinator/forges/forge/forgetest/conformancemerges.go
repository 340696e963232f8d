package forgetest

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// checkMerges checks the contract of forge.Merges.
func checkMerges(t *testing.T, f forge.Hosted, host Host, repo string, work *Clone, base string) {
	ctx := t.Context()
	work.Commit("Change", map[string]string{"a": "a\n"})
	work.Git("commit", "--quiet", "--amend", "--no-edit", "--author", "Reader <"+Reader+"@example.com>")
	old := work.Git("rev-parse", "HEAD")
	head := work.Commit("Change more", map[string]string{"b": "b\n"})
	work.Push("HEAD:refs/heads/topic")
	number := host.OpenPullRequest(t, repo, Writer, repo, "topic", "Topic")

	logins, err := f.Contributors(ctx, repo, number)
	equal(t, "contributors", err, logins, []string{Reader})
	checkReviews(t, f, host, repo, number, old, head)
	checkPushOrder(t, f, repo, number, old)

	for _, s := range []forge.Status{
		{Name: "a", State: forge.StateFailure}, {Name: "a", State: forge.StateSuccess}, {Name: "b", State: forge.StateRunning}, {Name: "c", State: forge.StateCanceled},
	} {
		equal(t, "writing a status", f.SetStatus(ctx, repo, head, s), true, true)
	}
	states, err := f.CommitStates(ctx, repo, head)
	equal(t, "states", err, states, map[string]forge.State{"a": forge.StateSuccess, "b": forge.StatePending, "c": forge.StateFailure})

	host.CreateTeam(t, "acme/core", Reader)
	for query, want := range map[[2]string]bool{{"acme/core", Reader}: true, {"acme/core", Writer}: false, {"acme/none", Reader}: false, {"none/core", Reader}: false} {
		got, err := f.TeamMember(ctx, repo, query[0], query[1])
		equal(t, query[1]+" in "+query[0], err, got, want)
	}

	credentials, err := f.PushCredentials(ctx, repo)
	equal(t, "push credentials", err, credentials.Password != "", true)
	work.Git("push", strings.Replace(host.Config().URL, "://", "://"+credentials.Username+":"+credentials.Password+"@", 1)+"/"+repo+".git", old+":refs/slipway/queue/main")

	// Gitea refuses every merge until it has checked for conflicts.
	merge := func(commit string) error {
		for tick, deadline := time.Tick(100*time.Millisecond), time.Now().Add(time.Minute); ; <-tick {
			if err := f.Merge(ctx, repo, number, commit, false); err == nil || !strings.Contains(err.Error(), "try again later") || time.Now().After(deadline) {
				return err
			}
		}
	}
	if err := merge(old); !errors.Is(err, forge.ErrInvalid) {
		t.Fatalf("Merge with an old head = %v, want ErrInvalid", err)
	}
	pull, err := f.PullRequest(ctx, repo, number)
	equal(t, "merge commit of an open pull request", err, pull.MergeCommit, "")
	equal(t, "merge", merge(head), true, true)
	if err := merge(head); forge.Temporary(err) {
		t.Errorf("a second Merge = %v", err)
	}
	work.Git("fetch", "--quiet", "origin", "main")
	pull, err = f.PullRequest(ctx, repo, number)
	equal(t, "merged pull request", err, []any{pull.Open, pull.Merged, pull.HeadCommit, pull.MergeCommit}, []any{false, true, head, work.Git("rev-parse", "FETCH_HEAD")})
	equal(t, "parents of the merge", nil, work.Git("log", "-1", "--format=%P", "FETCH_HEAD"), base+" "+head)

	merged, err := f.MergedPullRequests(ctx, repo, pull.MergedAt)
	merged = slices.DeleteFunc(merged, func(p forge.PullRequest) bool { return p.Number != number })
	equal(t, "listed as merged", err, []any{len(merged), pull.MergedAt.IsZero()}, []any{1, false})
	for _, p := range merged {
		equal(t, "the listed merge", nil,
			[]any{p.MergeCommit, p.MergedAt.Unix(), p.HeadBranch, p.HeadCommit, p.BaseBranch},
			[]any{pull.MergeCommit, pull.MergedAt.Unix(), pull.HeadBranch, head, "main"})
	}
	merged, err = f.MergedPullRequests(ctx, repo, pull.MergedAt.Add(time.Hour))
	equal(t, "merged later", err, len(merged), 0)
}

func checkPushOrder(t *testing.T, f forge.Hosted, repo string, number int, earlier string) {
	pull, err := f.PullRequest(t.Context(), repo, number)
	equal(t, "reading the pull request", err, true, true)
	later := forge.Comment{ID: math.MaxInt64, Created: time.Now().Add(time.Hour)}
	before, err := f.PushedBefore(t.Context(), repo, pull, later)
	equal(t, "pushed before a later comment", err, before, true)
	before, err = f.PushedBefore(t.Context(), repo, pull, forge.Comment{ID: 1, Created: time.Now().Add(-time.Hour)})
	equal(t, "pushed before an earlier comment", err, before, false)
	pull.HeadCommit = earlier
	before, err = f.PushedBefore(t.Context(), repo, pull, later)
	equal(t, "a commit that is not the latest push", err, before, false)
}

func checkReviews(t *testing.T, f forge.Hosted, host Host, repo string, number int, old, head string) {
	standing := func() map[string]forge.Review {
		reviews, err := f.Reviews(t.Context(), repo, number)
		equal(t, "reading reviews", err, true, true)
		last := map[string]forge.Review{}
		for _, r := range reviews {
			last[r.Author.Login] = forge.Review{Commit: r.Commit, Approved: r.Approved && !r.Dismissed, Dismissed: r.Dismissed}
		}
		return last
	}
	host.Review(t, repo, number, Owner, old, false)
	host.Review(t, repo, number, Owner, old, true)
	id := host.Review(t, repo, number, Reader, head, false)
	equal(t, "reviews", nil, standing(), map[string]forge.Review{Owner: {Commit: old, Approved: true}, Reader: {Commit: head}})
	host.DismissReview(t, repo, number, id)
	equal(t, "dismissed review", nil, standing()[Reader], forge.Review{Commit: head, Dismissed: true})
}

// checkReviewEvent checks that a review sends a webhook that names its pull request.
func checkReviewEvent(t *testing.T, r *receiver, host Host, repo string, number int, head string) {
	host.Review(t, repo, number, Owner, head, true)
	e := r.await("review", func(e forge.Event) bool { return e.Kind == forge.EventPullRequest && e.Action == forge.ActionReviewed })
	equal(t, "reviewed pull request", nil, e.PullRequest.Number, number)
}

// checkPullHistory checks the contracts of forge.PullHistory, and of Outdated and Squash.
func checkPullHistory(t *testing.T, f forge.Hosted, host BranchHost, repo string, work *Clone, base string) {
	ctx := t.Context()
	work.Commit("Change", map[string]string{"a": "a\n"})
	work.Push("HEAD:refs/heads/topic", base+":refs/heads/other")
	number := host.OpenPullRequest(t, repo, Writer, repo, "topic", "Topic")
	host.Retarget(t, repo, number, "other")
	host.Retarget(t, repo, number, "main")
	times, err := f.Retargets(ctx, repo, number)
	equal(t, "retargets", err, times, []time.Time{time.Now(), time.Now()})

	// Gitea processes a push and checks for conflicts in the background.
	var pull forge.PullRequest
	eventually := func(what string, check func() (bool, error)) {
		t.Helper()
		for tick, deadline := time.Tick(100*time.Millisecond), time.Now().Add(time.Minute); ; <-tick {
			pull, err = f.PullRequest(ctx, repo, number)
			equal(t, "reading the pull request", err, true, true)
			if ok, err := check(); ok && err == nil {
				return
			} else if time.Now().After(deadline) {
				t.Fatalf("%s: not true; %v", what, err)
			}
		}
	}
	pushers := func(want ...string) func() (bool, error) {
		return func() (bool, error) {
			logins, err := f.Pushers(ctx, repo, pull)
			return slices.Equal(logins, want), err
		}
	}
	work.Commit("Change again", map[string]string{"a": "again\n"})
	work.Push("HEAD:refs/heads/topic")
	eventually("a retarget is not a push", pushers(Writer))
	work.Commit("Change more", map[string]string{"b": "b\n"})
	work.Git("push", "--quiet", host.GitURL(repo, Owner), "HEAD:refs/heads/topic")
	head := work.Git("rev-parse", "HEAD")
	eventually("the head has moved", func() (bool, error) { return pull.HeadCommit == head, nil })
	eventually("both users have pushed", pushers(Owner, Writer))

	outdated := func(want bool) func() (bool, error) {
		return func() (bool, error) {
			got, err := f.Outdated(ctx, repo, pull)
			return got == want, err
		}
	}
	newer := work.Git("commit-tree", "-m", "Newer", "-p", base, base+"^{tree}")
	work.Push(newer + ":refs/heads/main")
	eventually("not outdated without the rule", outdated(false))
	host.RequireUpToDate(t, repo)
	eventually("outdated", outdated(true))
	if err := f.Merge(ctx, repo, number, pull.HeadCommit, false); !errors.Is(err, forge.ErrInvalid) {
		t.Errorf("Merge of an outdated branch = %v, want ErrInvalid", err)
	}
	work.Git("merge", "--quiet", "--no-edit", newer)
	work.Push("HEAD:refs/heads/topic")
	eventually("up to date", outdated(false))
	eventually("squashed", func() (bool, error) {
		return true, f.Squash(ctx, repo, number, pull.HeadCommit, "Subject", "Body")
	})
	work.Git("fetch", "--quiet", "origin", "main")
	if got := work.Git("log", "-1", "--format=%P %B", "FETCH_HEAD"); !strings.HasPrefix(got, newer+" Subject\n\nBody") {
		t.Errorf("the parents and the message of the squash commit are %q", got)
	}
}
