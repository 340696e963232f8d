//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

const reviewPolicy = `policy: review
review:
  approvals: 1
  code_owners: true
  checks: [test]
`

// mergeProxy stands between Slipway and the forge, and counts the merges.
type mergeProxy struct {
	forge  http.Handler
	merges atomic.Int32
	// mute withholds the answer to the next successful merge.
	mute atomic.Bool
}

func (x *mergeProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !strings.HasSuffix(r.URL.Path, "/merge") {
		x.forge.ServeHTTP(w, r)
		return
	}
	answer := httptest.NewRecorder()
	if x.forge.ServeHTTP(answer, r); answer.Code == http.StatusOK {
		muted := x.mute.Swap(false)
		if x.merges.Add(1); muted {
			<-r.Context().Done()
			return
		}
	}
	maps.Copy(w.Header(), answer.Header())
	w.WriteHeader(answer.Code)
	_, _ = answer.Body.WriteTo(w)
}

type queueProject struct {
	*project
	proxy mergeProxy
	start string // the first commit of main
}

func TestE2EMergeQueueGitea(t *testing.T) {
	t.Parallel()
	mergeQueueStory(t, giteatest.Start(t, giteatest.Options{}))
}

//test:suite e2e core
func TestE2EMergeQueueGitHub(t *testing.T) {
	t.Parallel()
	mergeQueueStory(t, githubtest.Start(t, githubtest.App))
}

func mergeQueueStory(t *testing.T, host forgetest.Host) {
	needs.Image(t, busybox)
	p, cfg := &queueProject{}, host.Config()
	target, err := url.Parse(cfg.URL)
	if err != nil {
		t.Fatal(err)
	}
	p.proxy.forge = httputil.NewSingleHostReverseProxy(target)
	proxy := httptest.NewServer(&p.proxy)
	t.Cleanup(proxy.Close)
	cfg.URL = proxy.URL
	p.project = newProject(t, startFleet(t), host, cfg)
	p.f.offerImages(busybox) // for the fork
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(p.f.do("pr", "ls", "--all").stdout, p.f.do("runs", "ls").stdout)
		}
	})
	// The test passes with at most one file in slots/, so two changes can pass alone and fail together.
	p.start = p.push("main", map[string]string{
		".slipway/test.yaml":  "on: { pull_request: }\nsteps:\n  - id: s\n    image: " + busybox + "\n    run: test \"$(ls slots | wc -l)\" -le 1\n",
		".slipway/CODEOWNERS": "/slots/ @" + forgetest.Owner + "\n",
		"slots/.keep":         "\n",
	})
	p.applyPolicy()
	first, second := p.reviewed(), p.open("second", map[string]string{"slots/b": "b\n"})
	p.onlyOneMerges(first, second)
	p.autoMergeSurvivesRestart()
}

// proposal is an open pull request.
type proposal struct {
	number int
	head   string
}

func (p *queueProject) open(branch string, files map[string]string) proposal {
	p.work.Git("checkout", "--quiet", "--detach", p.start)
	head := p.push(branch, files)
	return proposal{p.host.OpenPullRequest(p.t, p.repo, forgetest.Writer, p.repo, branch, branch), head}
}

type mergeState struct {
	Head, State, Message string
	MergeCommit          string                   `json:"merge_commit"`
	TestCommit           string                   `json:"test_commit"`
	TestedBehind         []int                    `json:"tested_behind"`
	TestRuns             []struct{ State string } `json:"test_runs"`
	Verdict              struct{ Open bool }
}

// await waits until `slipway pr show` prints all the texts for a head.
func (p *queueProject) await(pr proposal, texts ...string) (state mergeState) {
	p.t.Helper()
	name := fmt.Sprint(p.repo, "#", pr.number)
	changed := p.f.changes("MergeService/GetPullRequest", map[string]any{"repo": p.repo, "number": pr.number})
	poll(p.t, fmt.Sprintf("%s shows %q", name, texts), func() bool {
		if !changed() {
			return false
		}
		shown := p.f.do("pr", "show", name).stdout
		return strings.Contains(shown, pr.head[:12]) && !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(shown, text) })
	})
	p.f.must("pr", "show", name, "-o", "json").decode(p.t, &state)
	return state
}

func (p *queueProject) awaitReply(pr proposal, text string) {
	p.t.Helper()
	poll(p.t, fmt.Sprintf("a comment on #%d has %q", pr.number, text), func() bool {
		return slices.ContainsFunc(p.host.Comments(p.t, p.repo, pr.number), func(c forge.Comment) bool { return strings.Contains(c.Body, text) })
	})
}

func (p *queueProject) applyPolicy() {
	file := p.f.path("policy.yaml")
	if err := os.WriteFile(file, []byte(strings.Replace(reviewPolicy, "approvals", "aprovals", 1)), 0o644); err != nil {
		p.t.Fatal(err)
	}
	if r := p.f.do("policy", "apply", "-f", file); r.code == 0 || !strings.Contains(r.stderr, "policy.yaml:3:3") || !strings.Contains(r.stderr, "did you mean approvals?") {
		p.t.Errorf("an invalid policy: %s", r)
	}
	p.f.pipe(reviewPolicy, "policy", "apply", "-f", "-")
	if shown := p.f.must("policy", "show", "review").stdout; !strings.HasPrefix(shown, reviewPolicy) {
		p.t.Errorf("the stored policy is %q", shown)
	}
}

// reviewed returns a pull request whose approval was voided by a push, and given again.
func (p *queueProject) reviewed() proposal {
	// The pull request's own CODEOWNERS file does not count.
	pr := p.open("first", map[string]string{"slots/a": "a\n", ".slipway/CODEOWNERS": "/slots/ @" + forgetest.Reader + " @" + forgetest.Owner + "\n"})
	p.host.Review(p.t, p.repo, pr.number, forgetest.Reader, pr.head, true)
	p.await(pr, "check test passed", "reader is not a user with write access", "to clear: @owner can approve")
	p.awaitStatus(pr.head, "policy", "pending")
	p.host.Review(p.t, p.repo, pr.number, forgetest.Owner, pr.head, true)
	p.awaitStatus(pr.head, "policy", "success")

	pr.head = p.push("first", map[string]string{"slots/a": "changed\n"})
	p.await(pr, "owner approved an earlier commit")
	p.host.AddComment(p.t, p.repo, pr.number, forgetest.Writer, "/why")
	p.awaitReply(pr, "owner approved an earlier commit")
	p.host.Review(p.t, p.repo, pr.number, forgetest.Owner, pr.head, true)
	p.host.AddComment(p.t, p.repo, pr.number, forgetest.Reader, "/merge")
	p.awaitReply(pr, "this needs write access")
	p.await(pr, "ready; comment /merge")
	return pr
}

func (p *queueProject) onlyOneMerges(first, second proposal) {
	p.await(second) // a command in the same second as a push that Slipway has not seen is refused
	// A request waits for the conditions, so the second pull request is queued last.
	p.host.AddComment(p.t, p.repo, second.number, forgetest.Writer, "/merge")
	p.awaitReply(second, "Merge requested")
	p.host.AddComment(p.t, p.repo, first.number, forgetest.Writer, "/merge "+first.head[:8])
	p.await(first, "Requested:")
	p.host.Review(p.t, p.repo, second.number, forgetest.Owner, second.head, true)

	merged := p.await(first, "Merged as")
	if state := p.await(second, "removed", "workflow test did not pass"); !state.Verdict.Open {
		p.t.Errorf("the second change should pass alone: %+v", state)
	}
	p.awaitReply(second, "Removed from the queue")
	p.work.Git("fetch", "--quiet", "origin", "main")
	if got := p.work.Git("log", "-1", "--format=%H %P", "FETCH_HEAD"); got != merged.MergeCommit+" "+p.start+" "+first.head {
		p.t.Errorf("main and its parents are %s", got)
	}
}

// autoMergeSurvivesRestart squashes a change from a fork, and kills the leader after
// the forge has merged and before it has answered.
func (p *queueProject) autoMergeSurvivesRestart() {
	p.f.pipe(reviewPolicy+"  auto_merge: true\n  method: squash", "policy", "apply", "-f", "-")
	p.proxy.mute.Store(true)
	fork, base := p.host.Fork(p.t, p.repo, forgetest.Reader), p.work.Git("rev-parse", "FETCH_HEAD")
	p.work.Git("checkout", "--quiet", "--detach", p.start)
	pr := proposal{head: p.work.Commit("Contribute", map[string]string{"README": "read me\n"})}
	p.work.Git("push", "--quiet", p.host.GitURL(fork, forgetest.Reader), "HEAD:refs/heads/third")
	pr.number = p.host.OpenPullRequest(p.t, p.repo, forgetest.Reader, fork, "third", "third")
	p.host.Review(p.t, p.repo, pr.number, forgetest.Owner, pr.head, true)
	p.await(pr, "1 of 1 approving reviews", "a maintainer can comment /ok-to-test")
	p.host.AddComment(p.t, p.repo, pr.number, forgetest.Owner, "/ok-to-test "+pr.head)
	poll(p.t, "the forge merges", func() bool { return p.proxy.merges.Load() == 2 })
	p.f.kill()
	p.f.start()
	state := p.await(pr, "Merged as")
	p.work.Git("fetch", "--quiet", "origin", "main", "refs/slipway/queue/main:refs/tested")
	if run := p.onlyRun(p.work.Git("rev-parse", "refs/tested")); run.Trust != "untrusted" {
		p.t.Errorf("the queue tested a fork's change as %s", run.Trust)
	}
	if got := p.work.Git("log", "-1", "--format=%P %T", state.MergeCommit); got != base+" "+p.work.Git("rev-parse", "refs/tested^{tree}") {
		p.t.Errorf("the squashed commit's parents and tree are %s, not the base and the tested tree", got)
	}
	if state.Message != "" || p.proxy.merges.Load() != 2 {
		p.t.Errorf("%d merges, and the state is %+v", p.proxy.merges.Load(), state)
	}

	var audit struct{ Entries []struct{ Action string } }
	p.f.must("audit", "ls", "--limit", "500", "-o", "json").decode(p.t, &audit)
	counts := map[string]int{}
	for _, e := range audit.Entries {
		counts[e.Action]++
	}
	for action, want := range map[string]int{"policy.apply": 2, "merge.request": 2, "merge.queue": 3, "merge.test": 3, "merge.remove": 1, "pull_request.merge": 2} {
		if counts[action] != want || counts["policy.allow"] < 4 || counts["policy.deny"] < 2 {
			p.t.Errorf("want %d entries of %s; the audit log has %v", want, action, counts)
		}
	}
}
