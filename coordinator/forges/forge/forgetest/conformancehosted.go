package forgetest

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// ConformanceHosted checks the contract of forge.Hosted, which includes Conformance.
// The host should cap its pages at two items, so that every list is paged.
func ConformanceHosted(t *testing.T, host Host, open func(forge.Config) (forge.Hosted, error)) {
	f, err := open(host.Config())
	if err != nil {
		t.Fatal(err)
	}
	// start creates a repository with one commit on main.
	start := func(t *testing.T, name string) (string, *Clone, string) {
		repo := host.CreateRepo(t, name)
		work := NewClone(t, host.GitURL(repo, Writer))
		commit := work.Commit("Start", map[string]string{"README": "read me\n", "old": "renamed content\n"})
		work.Push("main")
		return repo, work, commit
	}
	t.Run("forge", func(t *testing.T) {
		t.Parallel()
		repo := host.CreateRepo(t, "files")
		Conformance(t, f, repo, host.GitURL(repo, Writer), Owner+"/missing")
	})
	t.Run("access and statuses", func(t *testing.T) {
		t.Parallel()
		repo, _, commit := start(t, "access")
		checkAccess(t, f, host, repo)
		checkStatuses(t, f, host, repo, commit)
	})
	t.Run("pull requests and comments", func(t *testing.T) {
		t.Parallel()
		repo, work, commit := start(t, "pulls")
		checkPullRequests(t, f, host, repo, work, commit)
		checkComments(t, f, host, repo)
	})
	t.Run("reviews and merges", func(t *testing.T) {
		t.Parallel()
		repo, work, commit := start(t, "merges")
		checkMerges(t, f, host, repo, work, commit)
	})
	if host, ok := host.(BranchHost); ok {
		t.Run("history and squashes", func(t *testing.T) {
			t.Parallel()
			repo, work, commit := start(t, "history")
			checkPullHistory(t, f, host, repo, work, commit)
		})
	}
	t.Run("webhooks", func(t *testing.T) {
		t.Parallel()
		repo, work, commit := start(t, "hooks")
		checkWebhooks(t, f, host, repo, work, commit)
	})
}

var ignoreUserID = cmpopts.IgnoreFields(forge.User{}, "ID")

func checkAccess(t *testing.T, f forge.Hosted, host Host, repo string) {
	ctx := t.Context()
	self, err := f.Self(ctx)
	equal(t, "own account", err, strings.TrimSuffix(self.Login, "[bot]"), BotLogin)
	r, err := f.Repository(ctx, strings.ToUpper(repo))
	equal(t, "spelling of the repository", err, r.Name, repo)
	if r.ID == 0 || !r.Private || !strings.HasSuffix(r.WebURL, "/"+repo) {
		t.Errorf("repository = %+v", r)
	}
	for _, name := range []string{"", "name", repo + "/hooks", "../user", repo + "?x=1"} {
		_, err = f.Repository(ctx, name)
		is(t, "repository "+name, err, forge.ErrInvalid)
	}
	for login, want := range map[string]forge.Permission{
		Owner: forge.PermissionAdmin, Writer: forge.PermissionWrite, Reader: forge.PermissionRead,
		Outsider: forge.PermissionNone, "unknown": forge.PermissionNone, "x/../" + Owner: forge.PermissionNone,
	} {
		got, err := f.Permission(ctx, repo, login)
		equal(t, "permission of "+login, err, got, want)
	}
	_, err = f.Permission(ctx, Owner+"/missing", Owner)
	is(t, "permission in a missing repository", err, forge.ErrNotFound)
	admin, err := f.VerifyAdmin(ctx, repo, host.Token(Owner))
	equal(t, "administrator", err, admin, forge.User{Login: Owner}, ignoreUserID)
	for what, token := range map[string]string{Writer: host.Token(Writer), Outsider: host.Token(Outsider), "wrong": "wrong", "empty": "", "malformed": "a\nb"} {
		_, err := f.VerifyAdmin(ctx, repo, token)
		is(t, "administration with the token: "+what, err, forge.ErrDenied)
	}
}

func checkStatuses(t *testing.T, f forge.Hosted, host Host, repo, commit string) {
	var want []Reported
	var current []forge.Status
	set := func(name string, state forge.State, shown string) {
		status := forge.Status{Name: name, State: state, Description: "is " + string(state), URL: "https://ci.example.com/runs/1", ExternalID: "run", Summary: "**Summary**"}
		current = append(slices.DeleteFunc(current, func(s forge.Status) bool { return s.Name == name }), status)
		want = append(want, Reported{Name: name, State: shown, Description: status.Description, URL: status.URL})
		equal(t, "set "+name, f.SetStatus(t.Context(), repo, commit, status), 0, 0)
	}
	set("slipway/a", forge.StatePending, "pending")
	set("slipway/a", forge.StateRunning, "pending")
	set("slipway/a", forge.StateFailure, "failure")
	set("slipway/b", forge.StateSkipped, "success")
	set("slipway/c & d", forge.StateCanceled, "error")
	set("slipway/a", forge.StatePending, "pending") // a retry returns to an earlier status
	set("slipway/a", forge.StateSuccess, "success")
	for _, status := range current {
		equal(t, "repeat "+status.Name, f.SetStatus(t.Context(), repo, commit, status), 0, 0)
	}
	equal(t, "written statuses", nil, host.Statuses(t, repo, commit), want)

	long := forge.Status{Name: "slipway/long", State: forge.StateFailure, Description: strings.Repeat("größe\n", 500), Summary: strings.Repeat("ö", 70000)}
	var writers sync.WaitGroup
	for range 3 {
		writers.Go(func() { equal(t, "set a long status", f.SetStatus(t.Context(), repo, commit, long), 0, 0) })
	}
	writers.Wait()
	equal(t, "statuses after concurrent writes of one", nil, len(host.Statuses(t, repo, commit)), len(want)+1)
	is(t, "unknown state", f.SetStatus(t.Context(), repo, commit, forge.Status{Name: "x", State: "odd"}), forge.ErrInvalid)
	is(t, "status on a missing commit", f.SetStatus(t.Context(), repo, noCommit, long), forge.ErrNotFound)
}

func checkPullRequests(t *testing.T, f forge.Hosted, host Host, repo string, work *Clone, base string) {
	ctx := t.Context()
	head := work.Commit("Rename", map[string]string{"old": "", "new": "renamed content\n", "a": "a\n", oddFile: "odd\n"})
	work.Push("HEAD:refs/heads/one", "HEAD:refs/heads/two", "HEAD:refs/heads/closed")
	fork := host.Fork(t, repo, Reader)
	forkHead := work.Commit("Contribute", map[string]string{"contribution": "from a fork\n"})
	work.Git("push", "--quiet", host.GitURL(fork, Reader), "HEAD:refs/heads/main")
	var want []forge.PullRequest
	for _, p := range []forge.PullRequest{
		{Author: forge.User{Login: Writer}, HeadRepo: repo, HeadBranch: "one", HeadCommit: head},
		{Author: forge.User{Login: Writer}, HeadRepo: repo, HeadBranch: "two", HeadCommit: head},
		{Author: forge.User{Login: Reader}, HeadRepo: fork, HeadBranch: "main", HeadCommit: forkHead, Fork: true},
		{Author: forge.User{Login: Writer}, HeadRepo: repo, HeadBranch: "closed", HeadCommit: head},
	} {
		p.Title, p.Open, p.BaseBranch, p.BaseCommit, p.Updated = "A <b>title</b>", true, "main", base, time.Now()
		p.Number = host.OpenPullRequest(t, repo, p.Author.Login, p.HeadRepo, p.HeadBranch, p.Title)
		want = append(want, p)
	}
	host.ClosePullRequest(t, repo, 4)
	want[3].Open = false
	ignoreURL := cmpopts.IgnoreFields(forge.PullRequest{}, "WebURL", "Created")
	pulls, err := f.OpenPullRequests(ctx, repo)
	equal(t, "open pull requests", err, pulls, want[:3], ignoreUserID, ignoreURL)
	for _, w := range want {
		got, err := f.PullRequest(ctx, repo, w.Number)
		equal(t, fmt.Sprint("pull request ", w.Number), err, got, w, ignoreUserID, ignoreURL)
	}
	_, err = f.PullRequest(ctx, repo, 99)
	is(t, "missing pull request", err, forge.ErrNotFound)
	changes, err := f.PullRequestChanges(ctx, repo, 1)
	equal(t, "changes of a pull request", err, changes, forge.Changes{Paths: []string{"a", oddFile, "new", "old"}})
	commit, err := f.Commit(ctx, repo, want[2].Ref())
	equal(t, "head of a fork in the base repository", err, commit.SHA, forkHead)

	// Whichever head the forge reports right after a push, it must be readable.
	work.Commit("Contribute more", map[string]string{"more": "more\n"})
	work.Git("push", "--quiet", host.GitURL(fork, Reader), "HEAD:refs/heads/main")
	pull, err := f.PullRequest(ctx, repo, 3)
	equal(t, "pull request after a push", err, pull.Fork, true)
	content, err := f.ReadFile(ctx, repo, pull.HeadCommit, "contribution", 100)
	equal(t, "file of a fork", err, string(content), "from a fork\n")
}

func checkComments(t *testing.T, f forge.Hosted, host Host, repo string) {
	ctx := t.Context()
	first, err := f.UpsertComment(ctx, repo, 2, "report", "On another pull request")
	equal(t, "comment on another pull request", err, first != 0, true)
	// A user copies the comment with its marker, before Slipway has written its own.
	copied := host.Comments(t, repo, 2)[0].Body
	forged := host.AddComment(t, repo, 1, Reader, copied)
	command := host.AddComment(t, repo, 1, Writer, "/retry")
	onIssue := host.AddComment(t, repo, host.OpenIssue(t, repo), Writer, "/retry")
	other, err := f.UpsertComment(ctx, repo, 1, "report-2", "Quotes a log: "+copied)
	equal(t, "comment with another marker", err, other != 0, true)
	own, err := f.UpsertComment(ctx, repo, 1, "report", "First text")
	equal(t, "new comment", err, slices.Contains([]int64{0, first, forged, other}, own), false)
	for range 2 {
		id, err := f.UpsertComment(ctx, repo, 1, "report", "Second text\n")
		equal(t, "edited comment", err, id, own)
	}
	stored := host.Comments(t, repo, 1)
	if len(stored) != 4 || stored[0].Body != copied || !strings.HasSuffix(stored[3].Body, "\nSecond text") {
		t.Errorf("comments = %+v", stored)
	}
	_, err = f.UpsertComment(ctx, repo, 1, "report", strings.Repeat("x", forge.MaxTextSize+1))
	is(t, "long comment", err, forge.ErrTooLarge)
	_, err = f.UpsertComment(ctx, repo, 1, "a --> b", "text")
	is(t, "malformed marker", err, forge.ErrInvalid)

	got, err := f.Comment(ctx, repo, command)
	want := forge.Comment{ID: command, Number: 1, Author: forge.User{Login: Writer}, Body: "/retry", Created: time.Now(), WebURL: got.WebURL}
	equal(t, "comment", err, got, want, ignoreUserID)
	for _, id := range []int64{onIssue, 99999} {
		_, err = f.Comment(ctx, repo, id)
		is(t, "comment that is on no pull request", err, forge.ErrNotFound)
	}
	recent := func(since time.Time) (ids []int64, _ error) {
		comments, err := f.RecentComments(ctx, repo, since)
		for _, c := range comments {
			ids = append(ids, c.ID)
		}
		return ids, err
	}
	ids, err := recent(time.Time{})
	equal(t, "all comments", err, ids, []int64{first, forged, command, other, own})
	// Forges keep whole seconds, so the edit needs a second of its own.
	since := time.Now().Truncate(time.Second).Add(time.Second)
	<-time.After(time.Until(since))
	host.EditComment(t, repo, command, "/cancel")
	ids, err = recent(since)
	equal(t, "recent comments", err, ids, []int64{command})
	got, err = f.Comment(ctx, repo, command)
	want.Body, want.Edited = "/cancel", true
	equal(t, "edited comment", err, got, want, ignoreUserID)
}

// receiver collects the deliveries that verify with its secret.
type receiver struct {
	t      *testing.T
	forge  forge.Webhooks
	events chan forge.Event
	early  []forge.Event
}

const hookSecret = "second secret"

func (r *receiver) ServeHTTP(_ http.ResponseWriter, req *http.Request) {
	body, _ := io.ReadAll(req.Body)
	event, err := r.forge.ParseWebhook(req.Header, body, hookSecret)
	if req.URL.Path != "/hook" || errors.Is(err, forge.ErrSignature) {
		return // an event from before the secret changed; await notices if all are
	}
	if err != nil || event.Delivery == "" {
		r.t.Errorf("delivery %q: %v\n%s", event.Delivery, err, body)
	}
	_, err = r.forge.ParseWebhook(req.Header, body, "first secret")
	is(r.t, "delivery with another secret", err, forge.ErrSignature)
	_, err = r.forge.ParseWebhook(req.Header, append(body, '{'), hookSecret)
	is(r.t, "altered delivery", err, forge.ErrSignature)
	_, err = r.forge.ParseWebhook(http.Header{}, body, hookSecret)
	is(r.t, "unsigned delivery", err, forge.ErrSignature)
	r.events <- event
}

// await returns the first event that matches, in whatever order events arrive.
func (r *receiver) await(what string, match func(forge.Event) bool) forge.Event {
	r.t.Helper()
	for timeout := time.After(2 * time.Minute); ; {
		if i := slices.IndexFunc(r.early, match); i >= 0 {
			return r.early[i]
		}
		select {
		case event := <-r.events:
			r.early = append(r.early, event)
		case <-timeout:
			r.t.Fatalf("no event for %s; got %+v", what, r.early)
		}
	}
}

func checkWebhooks(t *testing.T, f forge.Hosted, host Host, repo string, work *Clone, first string) {
	ctx := t.Context()
	r := &receiver{t: t, forge: f, events: make(chan forge.Event, 1000)}
	server := httptest.NewServer(r)
	defer server.Close()
	hook, others := server.URL+"/hook", []string{server.URL + "/other-1", server.URL + "/other-2"}
	shared := host.Config().AppID != 0
	if shared {
		others = nil
	}
	for _, url := range append(others, hook) {
		equal(t, "install "+url, f.InstallWebhook(ctx, repo, url, "first secret"), 0, 0)
	}
	err := f.InstallWebhook(ctx, repo, hook, hookSecret)
	equal(t, "installed webhooks", err, host.Hooks(t, repo), append(others, hook), cmpopts.SortSlices(strings.Compare))
	is(t, "install in a missing repository", f.InstallWebhook(ctx, Owner+"/missing", hook, hookSecret), forge.ErrNotFound)

	ref := func(want forge.Event) {
		t.Helper()
		got := r.await(want.Ref, func(e forge.Event) bool { return e.Repo == repo && e.Ref == want.Ref && e.After == want.After })
		want.Delivery, want.Name, want.Repo, want.Sender = got.Delivery, got.Name, repo, forge.User{Login: Writer}
		if info, err := f.Repository(t.Context(), repo); err == nil {
			want.RepoID = info.ID
		}
		if want.After == "" {
			want.Before = got.Before // not every forge says what a deleted ref was
		}
		equal(t, "event for "+want.Ref, nil, got, want, ignoreUserID)
	}
	pull := func(action, head string) {
		t.Helper()
		got := r.await(action, func(e forge.Event) bool {
			return e.Repo == repo && e.Kind == forge.EventPullRequest && e.Action == action && e.PullRequest.HeadCommit == head
		}).PullRequest
		equal(t, "pull request that was "+action, nil, []any{got.Number, got.HeadBranch, got.Fork, got.Open}, []any{1, "topic", false, action != forge.ActionClosed})
	}
	second := work.Commit("Second", map[string]string{"a": "a\n"})
	work.Git("tag", "--annotate", "--message=Release", "v1")
	work.Push("HEAD:refs/heads/topic", "HEAD:refs/heads/"+oddBranch, "v1")
	ref(forge.Event{Kind: forge.EventPush, Ref: "refs/heads/" + oddBranch, After: second})
	ref(forge.Event{Kind: forge.EventTag, Ref: "refs/tags/v1", After: second})
	number := host.OpenPullRequest(t, repo, Writer, repo, "topic", "Title")
	pull(forge.ActionOpened, second)
	third := work.Commit("Third", map[string]string{"b": "b\n"})
	work.Push("HEAD:refs/heads/topic", "HEAD~:refs/heads/main", ":refs/heads/"+oddBranch, ":refs/tags/v1")
	ref(forge.Event{Kind: forge.EventPush, Ref: "refs/heads/main", Before: first, After: second})
	ref(forge.Event{Kind: forge.EventPush, Ref: "refs/heads/" + oddBranch})
	ref(forge.Event{Kind: forge.EventTag, Ref: "refs/tags/v1"})
	pull(forge.ActionSynchronize, third)
	id := host.AddComment(t, repo, number, Reader, "/retry")
	got := r.await("a comment", func(e forge.Event) bool { return e.Repo == repo && e.Kind == forge.EventComment }).Comment
	want, err := f.Comment(ctx, repo, id)
	equal(t, "comment of an event", err, *got, want)
	checkReviewEvent(t, r, host, repo, number, third)
	host.ClosePullRequest(t, repo, number)
	pull(forge.ActionClosed, third)

	if shared {
		others = []string{hook}
	}
	for range 2 {
		err := f.RemoveWebhook(ctx, repo, hook)
		equal(t, "webhooks after a removal", err, host.Hooks(t, repo), others, cmpopts.SortSlices(strings.Compare))
	}
}
