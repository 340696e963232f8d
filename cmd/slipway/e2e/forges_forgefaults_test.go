//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
)

// mailbox stands at the cluster's public URL. It keeps every webhook, so that the
// test decides when and how often Slipway gets it.
type mailbox struct {
	mu       sync.Mutex
	webhooks []webhook
}

type webhook struct {
	path   string
	header http.Header
	body   []byte
}

func (m *mailbox) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.webhooks = append(m.webhooks, webhook{r.URL.Path, r.Header, body})
}

// await returns the first webhook of an event whose body has a text.
func (m *mailbox) await(t *testing.T, event, text string) (found webhook) {
	t.Helper()
	poll(t, "Gitea sends "+event+" with "+text, func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, found = range m.webhooks {
			var compact bytes.Buffer
			if found.header.Get("X-Gitea-Event") == event && json.Compact(&compact, found.body) == nil && strings.Contains(compact.String(), text) {
				return true
			}
		}
		return false
	})
	return found
}

// forgeProxy stands between Slipway and the forge.
type forgeProxy struct {
	forge http.Handler
	down  atomic.Bool
	// trap catches one write after the forge has applied it.
	trap atomic.Pointer[trap]
}

// trap withholds the response to a POST whose path and body have these texts.
type trap struct {
	path, body string
	sprung     atomic.Bool
}

func (x *forgeProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if x.down.Load() {
		http.Error(w, "down for maintenance", http.StatusBadGateway)
		return
	}
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	trap := x.trap.Load()
	if trap == nil || r.Method != http.MethodPost || !strings.Contains(r.URL.Path, trap.path) || !bytes.Contains(body, []byte(trap.body)) || !x.trap.CompareAndSwap(trap, nil) {
		x.forge.ServeHTTP(w, r)
		return
	}
	x.forge.ServeHTTP(httptest.NewRecorder(), r)
	trap.sprung.Store(true)
	<-r.Context().Done()
}

// faultyProject is a project on three coordinators, with control over the network
// to the forge in both directions.
type faultyProject struct {
	*project
	council *council
	mailbox mailbox
	proxy   forgeProxy
}

// TestE2EForgeFaults: whatever happens to deliveries, the forge or the leader, a
// commit gets exactly one run and the right final status.
func TestE2EForgeFaults(t *testing.T) {
	t.Parallel()
	gitea := giteatest.Start(t, giteatest.Options{})
	target, err := url.Parse(gitea.URL)
	if err != nil {
		t.Fatal(err)
	}
	p := &faultyProject{council: newCouncil(t)}
	p.proxy.forge = httputil.NewSingleHostReverseProxy(target)
	public, proxy := httptest.NewServer(&p.mailbox), httptest.NewServer(&p.proxy)
	t.Cleanup(public.Close)
	t.Cleanup(proxy.Close)
	p.council.more = "public_url: " + public.URL + "\n"
	for _, zone := range []string{"z1", "z2", "z3"} {
		p.council.add(zone, 3)
	}
	for _, s := range p.council.seats {
		s.ready()
	}
	_, leader := p.council.agreed(p.council.seats, 3, 3)
	f := p.council.fleet(without(p.council.seats, leader)[0]) // a follower receives the webhooks
	f.joined("h1", leader.NodeAddr)
	cfg := gitea.Config()
	cfg.URL = proxy.URL
	p.project = newProject(t, f, gitea, cfg)

	// The step records its start, waits while the test holds it, and exits as the
	// commit says.
	workflow := fmt.Sprintf(`on: { push: { branches: [main] }, pull_request: }
steps:
  - id: s
    executor: process
    run: |
      echo "$SLIPWAY_SHA" >> %s
      while test -e %s; do sleep 0.05; done
      exit "$(cat result)"
`, f.path("started"), f.path("hold"))
	p.duplicated(workflow)
	p.reordered()
	p.outage()
	p.leaderKilled()
	p.dropped()
}

const pushCheck = "ci (push)"

// pushMain pushes a commit whose run will exit with code, and returns its webhook.
func (p *faultyProject) pushMain(code string) (string, webhook) {
	p.t.Helper()
	commit := p.push("main", map[string]string{"result": code})
	return commit, p.mailbox.await(p.t, "push", `"after":"`+commit)
}

// deliver may be called from any goroutine.
func (p *faultyProject) deliver(w webhook) {
	p.t.Helper()
	req, _ := http.NewRequestWithContext(p.t.Context(), http.MethodPost, p.f.URL+w.path, bytes.NewReader(w.body))
	req.Header = w.header.Clone()
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		p.t.Error(err)
		return
	}
	defer resp.Body.Close()
	if text, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusAccepted {
		p.t.Errorf("the delivery got %s: %s", resp.Status, text)
	}
}

type linkHealth struct {
	ReadError     string `json:"read_error"`
	ReportError   string `json:"report_error"`
	UnsentReports int    `json:"unsent_reports"`
}

func (p *faultyProject) health() linkHealth {
	p.t.Helper()
	var list struct{ Repos []linkHealth }
	p.call("RepoService/ListRepos", &list)
	return list.Repos[0]
}

// settled waits until nothing is left to process or report, and checks that the
// commit had one run, whose step started once, and one final status.
func (p *faultyProject) settled(commit, check, state string) {
	p.t.Helper()
	p.awaitStatus(commit, check, state)
	poll(p.t, "all deliveries and reports are done", func() bool {
		var list struct{ Deliveries []struct{ Done bool } }
		p.call("RepoService/ListDeliveries", &list)
		return !slices.Contains(list.Deliveries, struct{ Done bool }{false}) && p.health() == linkHealth{}
	})
	p.onlyRun(commit)
	history := p.reported(commit, check)
	if final := slices.IndexFunc(history, func(s forgetest.Reported) bool { return s.State != "pending" }); final != len(history)-1 || p.starts(commit) != 1 {
		p.t.Errorf("the step of %s started %d times, and its statuses are %+v", commit, p.starts(commit), history)
	}
}

func (p *faultyProject) starts(commit string) int {
	started, _ := os.ReadFile(p.f.path("started")) // missing before the first step
	return strings.Count(string(started), commit)
}

// hold keeps steps from finishing until release is called.
func (p *faultyProject) hold() (release func()) {
	if err := os.WriteFile(p.f.path("hold"), nil, 0o644); err != nil {
		p.t.Fatal(err)
	}
	return func() { _ = os.Remove(p.f.path("hold")) }
}

func (p *faultyProject) duplicated(workflow string) {
	p.work.Commit("Add the workflow", map[string]string{".slipway/ci.yaml": workflow})
	commit, w := p.pushMain("0")
	var senders sync.WaitGroup
	for range 5 {
		senders.Go(func() { p.deliver(w) })
	}
	senders.Wait()
	p.awaitStatus(commit, pushCheck, "success")
	w.header.Set("X-Gitea-Delivery", "a-redelivery-has-a-new-id")
	p.deliver(w)
	p.settled(commit, pushCheck, "success")
}

func (p *faultyProject) reordered() {
	older, first := p.pushMain("0")
	newer, second := p.pushMain("1")
	p.deliver(second)
	p.deliver(first)
	p.settled(newer, pushCheck, "failure")
	if deliveries := p.f.must("repo", "deliveries").stdout; len(p.runs(older)) > 0 || !strings.Contains(deliveries, "superseded") {
		p.t.Errorf("the superseded commit has runs %+v\n%s", p.runs(older), deliveries)
	}
}

// outage takes the forge down when the delivery arrives, and again when the run ends.
func (p *faultyProject) outage() {
	commit, w := p.pushMain("0")
	release := p.hold()
	p.proxy.down.Store(true)
	p.deliver(w)
	poll(p.t, "the link shows that it cannot read", func() bool { return strings.Contains(p.health().ReadError, "unavailable") })
	p.proxy.down.Store(false)
	poll(p.t, "the step starts", func() bool { return p.starts(commit) > 0 })
	p.proxy.down.Store(true)
	release()
	p.f.wait(p.onlyRun(commit).ID)
	poll(p.t, "the link shows that it cannot report", func() bool { return strings.Contains(p.health().ReportError, "unavailable") })
	p.proxy.down.Store(false)
	p.settled(commit, pushCheck, "success")
}

// killLeader kills the leader, and starts it again once another leads.
func (p *faultyProject) killLeader(leader *seat) *seat {
	p.t.Helper()
	leader.end(syscall.SIGKILL)
	rest := without(p.council.seats, leader)
	p.f.URL = rest[0].URL
	p.proxy.down.Store(false)
	p.council.agreed(rest, 3, 2)
	leader.start()
	leader.ready()
	_, leader = p.council.agreed(p.council.seats, 3, 3)
	return leader
}

// leaderKilled kills a leader that has accepted a delivery and not processed it,
// one that has created the comment and does not know, and one that has written the
// final status and does not know.
func (p *faultyProject) leaderKilled() {
	const check = "ci (pull_request)"
	_, leader := p.council.agreed(p.council.seats, 3, 3)
	commit := p.push("topic", map[string]string{"result": "1"})
	number := p.host.OpenPullRequest(p.t, p.repo, forgetest.Writer, p.repo, "topic", "Break the build")
	w := p.mailbox.await(p.t, "pull_request", `"action":"opened"`)
	release := p.hold()
	comment, status := &trap{path: "/comments"}, &trap{path: "/statuses/", body: `"state":"failure"`}

	p.proxy.down.Store(true)
	p.deliver(w)
	p.proxy.trap.Store(comment)
	leader = p.killLeader(leader)

	poll(p.t, "the comment is created", comment.sprung.Load)
	leader = p.killLeader(leader)

	p.proxy.trap.Store(status)
	release()
	poll(p.t, "the final status is written", status.sprung.Load)
	p.killLeader(leader)
	p.settled(commit, check, "failure")
	p.awaitComment(number, "`s` | failed")
}

// dropped never delivers a push and a command.
func (p *faultyProject) dropped() {
	p.f.must("repo", "link", p.url, "--poll", "1s")
	commit, late := p.pushMain("0")
	p.awaitStatus(commit, pushCheck, "success")
	p.deliver(late)
	p.settled(commit, pushCheck, "success")

	topic := p.work.Git("rev-parse", "origin/topic")
	p.host.AddComment(p.t, p.repo, 1, forgetest.Writer, "/skip s the failure is expected")
	p.awaitStatus(topic, "ci (pull_request)", "success")
	p.awaitComment(1, "the failure is expected")
	p.onlyRun(topic)
}
