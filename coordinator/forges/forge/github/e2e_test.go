//go:build e2e

package github_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
)

func TestE2EGitHubConformance(t *testing.T) {
	t.Parallel()
	for _, mode := range []githubtest.Mode{githubtest.App, githubtest.Token} {
		t.Run(string(mode), func(t *testing.T) {
			t.Parallel()
			forgetest.ConformanceHosted(t, githubtest.Start(t, mode), github.NewWithSmallPages)
		})
	}
}

// fixture is a repository with one commit.
type fixture struct {
	server       *githubtest.Server
	forge        forge.Hosted
	work         *forgetest.Clone
	repo, commit string
}

func start(t *testing.T, mode githubtest.Mode) fixture {
	t.Parallel()
	x := fixture{server: githubtest.Start(t, mode)}
	x.forge, x.repo = open(t, x.server.Config()), x.server.CreateRepo(t, "repo")
	x.work = forgetest.NewClone(t, x.server.GitURL(x.repo, forgetest.Writer))
	x.commit = x.work.Commit("Start", map[string]string{"README": "read me\n"})
	x.work.Push("main")
	return x
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestE2EGitHubCloneTokenReadsOneRepository(t *testing.T) {
	x := start(t, githubtest.App)
	other := x.server.CreateRepo(t, "other")
	c, err := x.forge.CloneCredentials(t.Context(), x.repo)
	if err != nil || !c.Scoped || time.Until(c.Expires) < 50*time.Minute {
		t.Fatalf("CloneCredentials = %+v, %v", c, err)
	}
	base := strings.Replace(x.server.URL, "://", "://"+c.Username+":"+c.Password+"@", 1) + "/"
	x.work.Git("ls-remote", base+x.repo+".git")
	if out, _ := x.work.TryGit("push", base+x.repo+".git", "main:new"); !strings.Contains(out, "403") {
		t.Errorf("push was not refused: %s", out)
	}
	if out, _ := x.work.TryGit("ls-remote", base+other+".git"); !strings.Contains(out, "not found") {
		t.Errorf("another repository is visible: %s", out)
	}
}

func TestE2EGitHubAppRecoversItsToken(t *testing.T) {
	x := start(t, githubtest.App)
	tokensCreated := func() (n int) {
		_, err := x.forge.Refs(t.Context(), x.repo)
		must(t, err)
		for _, request := range x.server.Requests() {
			if strings.HasPrefix(request, "201 POST /app/installations") {
				n++
			}
		}
		return n
	}
	got := []int{tokensCreated(), tokensCreated()}
	x.server.RevokeTokens()
	got = append(got, tokensCreated())
	x.server.Reinstall("push")
	if got = append(got, tokensCreated()); !slices.Equal(got, []int{1, 0, 1, 1}) {
		t.Errorf("tokens created at first, again, after a revocation and after a reinstallation: %v", got)
	}
	err := x.forge.InstallWebhook(t.Context(), x.repo, x.server.URL+"/hook", "secret")
	if !errors.Is(err, forge.ErrDenied) || !strings.Contains(err.Error(), "the event pull_request, the event issue_comment") {
		t.Errorf("App without events: %v", err)
	}
}

func TestE2EGitHubChecksAndReruns(t *testing.T) {
	x := start(t, githubtest.App)
	status := forge.Status{Name: "slipway/ci", ExternalID: "run-1", Summary: "**Invalid**"}
	for i := range 60 {
		status.Annotations = append(status.Annotations, forge.Annotation{Path: "ci.yaml", Line: i, Column: i, Message: "unknown key"})
	}
	for _, status.State = range []forge.State{forge.StateRunning, forge.StateFailure, forge.StateFailure} {
		must(t, x.forge.SetStatus(t.Context(), x.repo, x.commit, status))
	}
	must(t, x.forge.SetStatus(t.Context(), x.repo, x.commit, forge.Status{Name: status.Name, State: forge.StatePending, ExternalID: "run-2"}))
	checks := x.server.Checks(t, x.repo, x.commit)
	if len(checks) != 2 || checks[0].Conclusion != "failure" || checks[0].Output.Summary != "**Invalid**" || checks[1].Status != "queued" || checks[1].Conclusion != "" {
		t.Fatalf("checks = %+v", checks)
	}
	if a := checks[0].Output.Annotations; len(a) != 50 || a[0].Line != 1 || a[7] != (githubtest.Annotation{Path: "ci.yaml", Line: 7, Column: 7, Message: "unknown key"}) {
		t.Errorf("annotations = %+v", a)
	}

	events := make(chan forge.Event, 2)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		event, _ := x.forge.ParseWebhook(r.Header, body, "secret")
		events <- event
	}))
	defer receiver.Close()
	must(t, x.forge.InstallWebhook(t.Context(), x.repo, receiver.URL, "secret"))
	for _, want := range []forge.Rerun{{Commit: x.commit, Name: status.Name, ExternalID: "run-2"}, {Commit: x.commit}} {
		x.server.Rerun(t, x.repo, x.commit, want.Name, forgetest.Writer)
		if e := <-events; e.Kind != forge.EventRerun || *e.Rerun != want || e.Sender.Login != forgetest.Writer || e.Repo != x.repo {
			t.Errorf("event = %+v, want a re-run of %+v", e, want)
		}
	}
}

func TestE2EGitHubLimits(t *testing.T) {
	x := start(t, githubtest.Token)
	ctx := t.Context()
	must(t, x.forge.SetStatus(ctx, x.repo, x.commit, forge.Status{Name: "ci", State: forge.StateSuccess, Description: "Step 🚀 passed"}))

	x.work.Push("main:a")
	poll := func(want int) []string {
		x.server.Requests()
		if refs, err := x.forge.Refs(ctx, x.repo); err != nil || len(refs) != want {
			t.Errorf("Refs = %v, %v; want %d", refs, err, want)
		}
		return x.server.Requests()
	}
	poll(2)
	if requests := poll(2); len(requests) == 0 || slices.ContainsFunc(requests, func(r string) bool { return !strings.HasPrefix(r, "304") }) {
		t.Errorf("a poll without changes used quota: %q", requests)
	}
	x.work.Push("main:z") // the first page stays as it is cached, without a link
	poll(3)

	files := map[string]string{}
	for i := range 301 {
		files[fmt.Sprint("many/", i)] = "x"
	}
	head := x.work.Commit("Add many files", files)
	x.work.Push("main")
	if changes, err := x.forge.Changes(ctx, x.repo, x.commit, head); err != nil || changes.Incomplete || len(changes.Paths) != 301 {
		t.Errorf("Changes = %d paths, incomplete %v, %v", len(changes.Paths), changes.Incomplete, err)
	}

	reset := time.Now().Add(20 * time.Minute)
	x.server.RateLimit(reset)
	x.server.Requests()
	for range 3 {
		_, err := x.forge.Refs(ctx, x.repo)
		if at, ok := forge.RetryAt(err); !ok || at.Sub(reset).Abs() > time.Minute {
			t.Errorf("rate-limited call: %v", err)
		}
	}
	if requests := x.server.Requests(); len(requests) != 1 {
		t.Errorf("requests during the rate limit: %q", requests)
	}
}

func TestE2EGitHubPublishedPayloads(t *testing.T) {
	t.Parallel()
	cfg := githubtest.Start(t, githubtest.App).Config()
	kinds := map[forge.EventKind]int{}
	for name, examples := range githubtest.Examples(t) {
		for i, body := range examples {
			var payload map[string]any
			must(t, json.Unmarshal(body, &payload))
			at := func(path string) string {
				var value any = payload
				for key := range strings.SplitSeq(path, ".") {
					object, _ := value.(map[string]any)
					value = object[key]
				}
				if value == nil {
					return ""
				}
				return fmt.Sprint(value)
			}
			if _, err := fmt.Sscan(at(name+".app.id"), &cfg.AppID); err != nil {
				cfg.AppID = githubtest.AppID
			}
			e, err := open(t, cfg).ParseWebhook(githubtest.Header(name, body, "secret"), body, "secret")
			if err != nil {
				t.Errorf("%s example %d: %v", name, i, err)
			}
			kinds[e.Kind]++
			got, want := []any{e.Repo, e.Sender.Login}, []any{at("repository.full_name"), at("sender.login")}
			switch p := e.PullRequest; e.Kind {
			case forge.EventPush, forge.EventTag:
				got, want = append(got, e.Ref, e.After), append(want, at("ref"), at("head_commit.id"))
			case forge.EventPullRequest:
				got = append(got, fmt.Sprint(p.Number), p.HeadCommit, p.HeadBranch, p.BaseBranch, p.Open, p.Fork)
				want = append(want, at("pull_request.number"), at("pull_request.head.sha"), at("pull_request.head.ref"), at("pull_request.base.ref"),
					at("pull_request.state") == "open", at("pull_request.head.repo.full_name") != at("pull_request.base.repo.full_name"))
			case forge.EventRerun:
				got, want = append(got, e.Rerun.Commit, e.Rerun.Name), append(want, at(name+".head_sha"), at(name+".name"))
			case forge.EventRelease:
				got = append(got, e.Ref, "false")
				want = append(want, forge.TagPrefix+at("release.tag_name"), at("release.draft"))
			case forge.EventComment, forge.EventJob, forge.EventOther:
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s example %d: got %v, want %v", name, i, got, want)
			}
		}
	}
	// The published comments are all on issues, so none is an EventComment.
	if got := fmt.Sprint(kinds[forge.EventPush], kinds[forge.EventTag], kinds[forge.EventPullRequest], kinds[forge.EventRerun], kinds[forge.EventComment]); got != "2 5 33 4 0" {
		t.Errorf("pushes, tags, pull requests, re-runs and comments: %s", got)
	}
}

func TestE2EGitHubWaitsForNewTokens(t *testing.T) {
	x := start(t, githubtest.App)
	x.server.DelayTokens(2)
	if _, err := x.forge.Commit(t.Context(), x.repo, "refs/heads/main"); err != nil {
		t.Errorf("the first request: %v", err)
	}
	first, err := x.forge.CloneCredentials(t.Context(), x.repo)
	must(t, err)
	x.work.Git("ls-remote", strings.Replace(x.server.URL, "://", "://"+first.Username+":"+first.Password+"@", 1)+"/"+x.repo+".git")
	x.server.DelayTokens(0)
	again, err := x.forge.CloneCredentials(t.Context(), x.repo)
	must(t, err)
	push, err := x.forge.PushCredentials(t.Context(), x.repo)
	must(t, err)
	other, err := x.forge.CloneCredentials(t.Context(), x.server.CreateRepo(t, "other"))
	if err != nil || again != first || push.Password == first.Password || other.Password == first.Password {
		t.Errorf("want one token for each repository and purpose: %v, %v, %v, %v, %v", first, again, push, other, err)
	}
}

func TestE2EGitHubKeepsAReserve(t *testing.T) {
	x := start(t, githubtest.Token)
	x.work.Commit("Change", map[string]string{"a": "a\n"})
	x.work.Push("HEAD:refs/heads/topic")
	for range 6 {
		x.server.OpenPullRequest(t, x.repo, forgetest.Writer, x.repo, "topic", "Topic")
	}
	x.server.SetHourlyLimit(8)
	var usage ratelimit.Usage
	low := ratelimit.WithClass(t.Context(), ratelimit.Class{Background: &usage})
	for range 3 {
		pulls, err := x.forge.(forge.PullUpdates).UpdatedPullRequests(low, x.repo, time.Now().Add(time.Hour))
		if err != nil || len(pulls) != 0 || usage.Requests.Load() != 1 {
			t.Fatalf("a poll without updates: %v, %v, %d counted requests", pulls, err, usage.Requests.Load())
		}
	}
	read := func(ctx context.Context, numbers ...int) (succeeded int) {
		for _, number := range numbers {
			if _, err := x.forge.PullRequest(ctx, x.repo, number); err == nil {
				succeeded++
			} else if !errors.Is(err, forge.ErrRateLimited) {
				t.Error(err)
			}
		}
		return succeeded
	}
	if waiting, urgent := read(low, 1, 2, 3, 4, 5, 6), read(t.Context(), 5, 6); waiting != 4 || urgent != 2 {
		t.Errorf("%d requests of low priority and then %d others succeeded, want 4 and 2", waiting, urgent)
	}
	x.server.SetHourlyLimit(100)
	x.server.ClosePullRequest(t, x.repo, 1)
	pulls, err := x.forge.(forge.PullUpdates).UpdatedPullRequests(t.Context(), x.repo, time.Now().Add(-time.Hour))
	if err != nil || len(pulls) != 6 || pulls[0].Open {
		t.Errorf("updated pull requests: %v, %v", pulls, err)
	}
}
