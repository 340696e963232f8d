package forgetest

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forge"
)

// checkMerges checks the contract of forge.Merges.
func checkMerges(t *testing.T, f forge.Hosted, host Host, repo string, work *Clone, base string) {
	ctx, m := t.Context(), f.(forge.Merges)
	work.Commit("Change", map[string]string{"a": "a\n"})
	work.Git("commit", "--quiet", "--amend", "--no-edit", "--author", "Reader <"+Reader+"@example.com>")
	old := work.Git("rev-parse", "HEAD")
	head := work.Commit("Change more", map[string]string{"b": "b\n"})
	work.Push("HEAD:refs/heads/topic")
	number := host.OpenPullRequest(t, repo, Writer, repo, "topic", "Topic")

	logins, err := m.Contributors(ctx, repo, number)
	equal(t, "contributors", err, logins, []string{Reader})
	checkReviews(t, f, host, repo, number, old, head)

	for _, s := range []forge.Status{
		{Name: "a", State: forge.StateFailure}, {Name: "a", State: forge.StateSuccess}, {Name: "b", State: forge.StateRunning}, {Name: "c", State: forge.StateCanceled},
	} {
		equal(t, "writing a status", f.SetStatus(ctx, repo, head, s), true, true)
	}
	states, err := m.CommitStates(ctx, repo, head)
	equal(t, "states", err, states, map[string]forge.State{"a": forge.StateSuccess, "b": forge.StatePending, "c": forge.StateFailure})

	host.CreateTeam(t, "acme/core", Reader)
	for query, want := range map[[2]string]bool{{"acme/core", Reader}: true, {"acme/core", Writer}: false, {"acme/none", Reader}: false, {"none/core", Reader}: false} {
		got, err := m.TeamMember(ctx, repo, query[0], query[1])
		equal(t, query[1]+" in "+query[0], err, got, want)
	}

	credentials, err := m.PushCredentials(ctx, repo)
	equal(t, "push credentials", err, credentials.Password != "", true)
	work.Git("push", strings.Replace(host.Config().URL, "://", "://"+credentials.Username+":"+credentials.Password+"@", 1)+"/"+repo+".git", old+":refs/slipway/queue/main")

	// Gitea refuses every merge until it has checked for conflicts.
	merge := func(commit string) error {
		for tick, deadline := time.Tick(100*time.Millisecond), time.Now().Add(time.Minute); ; <-tick {
			if err := m.Merge(ctx, repo, number, commit, false); err == nil || !strings.Contains(err.Error(), "try again later") || time.Now().After(deadline) {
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
}

func checkReviews(t *testing.T, f forge.Hosted, host Host, repo string, number int, old, head string) {
	standing := func() map[string]forge.Review {
		reviews, err := f.(forge.Merges).Reviews(t.Context(), repo, number)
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
