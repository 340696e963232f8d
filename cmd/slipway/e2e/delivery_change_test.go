//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// changeImage runs testdata/baggageapp.
	changeImage  = "slipway-test/baggageapp:change"
	changePolicy = "policy: change\nreview: { checks: [build] }\n"
	stablePage   = "front middle orders-1 stock-1"
	changedPage  = "front middle orders-2 stock-2"
	otherPage    = "front middle orders-other stock-1"
)

// changeStory has a front end that calls a middle service, which calls two back ends with a repository each.
type changeStory struct {
	t             *testing.T
	f             *fleet
	gitea         *giteatest.Server
	orders, stock *queueProject
	// ordersPull depends on stockPull.
	ordersPull, stockPull proposal

	// receiver gets the notifications of both back ends.
	receiver *httptest.Server
	mu       sync.Mutex
	heard    []string
}

// TestE2EChangeAcrossRepositories changes two services among 20 together, and ships them in order.
//
//test:suite scale
func TestE2EChangeAcrossRepositories(t *testing.T) {
	s := &changeStory{t: t}
	s.setUp()
	s.tryChange()
	s.mergeInOrder()
	s.shipInOrder()
	s.rollBack()
	s.wantEveryStageHeard()
}

// receive records a webhook as "SERVICE ENVIRONMENT EVENT COMMIT".
func (s *changeStory) receive(_ http.ResponseWriter, r *http.Request) {
	var event struct {
		Type, Commit string
		Service      struct{ Name, Environment string }
	}
	err := json.NewDecoder(r.Body).Decode(&event)
	if err != nil {
		s.t.Errorf("a webhook is not JSON: %v", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heard = append(s.heard, strings.Join([]string{event.Service.Name, event.Service.Environment, event.Type, event.Commit}, " "))
}

// wantHeard waits until the receiver has got these events in this order, among others.
func (s *changeStory) wantHeard(events ...string) {
	s.t.Helper()
	poll(s.t, fmt.Sprintf("the receiver has got %q", events), func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		missing := events
		for _, event := range s.heard {
			if len(missing) > 0 && strings.HasPrefix(event, missing[0]) {
				missing = missing[1:]
			}
		}
		return len(missing) == 0
	})
}

func (s *changeStory) wantEveryStageHeard() {
	for name, merge := range map[string]string{"orders": s.orders.start, "stock": s.stock.start} {
		s.wantHeard(name + "  release.created " + merge)
		s.wantHeard(name+" beta deployment.started "+merge, name+" beta deployment.succeeded "+merge, name+" beta promotion.succeeded "+merge)
		s.wantHeard(name+" prod promotion.waiting "+merge, name+" prod deployment.succeeded "+merge, name+" prod promotion.succeeded "+merge)
	}
	s.wantHeard("orders prod promotion.succeeded "+s.orders.start, "orders prod rollback.started", "orders prod rollback.succeeded")
	s.wantHeard("orders prod hold.started")
	s.orders.awaitSummary(s.ordersPull.number, "| `beta` | ✅ [Running]", "| `prod` | ❌", "was rolled back")
}

func appFile(name, page, calls string) string {
	return fmt.Sprintf(`service: %s
peers: [%s]
deploy:
  command: [/app]
  port: 8080
  env: { PAGE: %s, CALLS: "%s" }
  health: { http: /health, interval: 200ms, healthy_after: 0 }
  stop: { signal: SIGKILL }
`, name, strings.ReplaceAll(calls, " ", ", "), page, calls)
}

// backEnd returns the repository of a service. Only a member's promotion takes stock to prod.
func (s *changeStory) backEnd(name, page string) map[string]string {
	return map[string]string{
		".slipway/build.yaml": `{ on: { push: [main], pull_request: }, checkout: false, steps: [{ executor: process, run: "true" }] }`,
		".slipway/service.yaml": appFile(name, page, "") + `release: { workflow: build, image: "` + changeImage + `" }
notify: { webhook: "` + s.receiver.URL + `" }
pipeline: [beta, prod]
environments:
  sandbox: { from: pull_request, peers_from: [sandbox, beta] }
`,
	}
}

func buildChangeImage(t *testing.T) {
	dir := t.TempDir()
	build := exec.Command("go", "build", "-ldflags", "-s -w", "-o", filepath.Join(dir, "app"), "./testdata/baggageapp")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	pack := exec.Command("tar", "-C", dir, "-cf", filepath.Join(dir, "app.tar"), "app")
	for _, cmd := range []*exec.Cmd{build, pack} {
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
	}
	docker(t, "import", filepath.Join(dir, "app.tar"), changeImage)
}

func (s *changeStory) setUp() {
	t := s.t
	needs.Program(t, "chromium")
	s.receiver = httptest.NewServer(http.HandlerFunc(s.receive))
	t.Cleanup(s.receiver.Close)
	s.gitea = giteatest.Start(t, giteatest.Options{})
	s.f = startPageFleet(t)
	buildChangeImage(t)
	s.f.addForge(s.gitea.Config())
	s.f.pipe("a key of the receiver", "secret", "set", "webhook-signing-key")
	s.f.must("env", "create", "sandbox", "--tier", "development")
	s.f.must("env", "create", "beta", "--tier", "development")
	s.f.must("env", "create", "prod", "--tier", "production")
	s.orders, s.stock = s.link("orders"), s.link("stock")
	for _, environment := range []string{"beta", "prod"} {
		s.deploy(environment, appFile("middle", "middle", "orders stock"))
		s.deploy(environment, appFile("front", "front", "middle"))
	}
	for i := range 16 {
		s.deploy("beta", appFile(fmt.Sprint("other", i), "other", ""))
	}
	s.orders.awaitPromotion("prod", s.orders.start, "succeeded")
	s.stock.awaitPromotion("prod", s.stock.start, "succeeded")
	s.f.pipe(changePolicy, "policy", "apply", "-f", "-")
	s.f.pipe("policy: manual\napplies: { service: stock, tier: production }\npromote: { auto: false }", "policy", "apply", "-f", "-")
}

func (s *changeStory) link(name string) *queueProject {
	p := &project{t: s.t, f: s.f, host: s.gitea, repo: s.gitea.CreateRepo(s.t, name)}
	p.url, p.work = s.gitea.Config().URL+"/"+p.repo, forgetest.NewClone(s.t, s.gitea.GitURL(p.repo, forgetest.Writer))
	s.f.must("repo", "link", p.url)
	return &queueProject{project: p, start: p.commitTo("main", "Add "+name, s.backEnd(name, name+"-1"))}
}

func (s *changeStory) deploy(environment, text string) {
	file := s.f.path("service.yaml")
	err := os.WriteFile(file, []byte(text), 0o644)
	if err != nil {
		s.t.Fatal(err)
	}
	s.f.must("deploy", environment, "-f", file, "--image", changeImage, "--wait")
}

func (s *changeStory) open(p *queueProject, name, page string) proposal {
	p.work.Git("checkout", "--quiet", "--detach", p.start)
	head := p.commitTo(page, "Serve "+page, s.backEnd(name, page))
	return proposal{head: head, number: s.gitea.OpenPullRequest(s.t, p.repo, forgetest.Writer, p.repo, page, "Serve "+page)}
}

// describe edits a description as Gitea's web form does, with CRLF.
func (s *changeStory) describe(p *queueProject, pr proposal, line string) {
	body := map[string]string{"body": "A change.\r\n\r\n" + line + "\r\n"}
	s.gitea.Call(s.t, forgetest.Writer, fmt.Sprintf("PATCH /repos/%s/pulls/%d", p.repo, pr.number), body, nil)
}

func dependsOn(p *queueProject, pr proposal) string {
	return fmt.Sprintf("Depends-On: %s/pulls/%d", p.url, pr.number)
}

var frontLink = regexp.MustCompile("Open `front` with this change: <([^>]+)>")

// changeURL returns the link in a pull request's comment, once that has the texts.
func (s *changeStory) changeURL(p *queueProject, pr proposal, texts ...string) string {
	body := p.awaitComment(pr.number, append(texts, "Open `front`")...).Body
	if strings.Count(body, "with this change") != 1 {
		s.t.Errorf("the comment must link only to the front end:\n%s", body)
	}
	return frontLink.FindStringSubmatch(body)[1]
}

func (s *changeStory) url(environment string) string {
	var shown struct{ URL string }
	s.f.must("service", "show", environment, "--service", "front", "-o", "json").decode(s.t, &shown)
	return shown.URL
}

func (s *changeStory) awaitPage(url, want string) {
	s.t.Helper()
	poll(s.t, url+" serves "+want, func() bool { return servedAt(s.t, url) == want })
}

func (s *changeStory) tryChange() {
	t, began := s.t, time.Now()
	s.stockPull, s.ordersPull = s.open(s.stock, "stock", "stock-2"), s.open(s.orders, "orders", "orders-2")
	s.describe(s.orders, s.ordersPull, dependsOn(s.stock, s.stockPull))
	ready := func(p *queueProject, pr proposal) string {
		return fmt.Sprintf("from `%s#%d`: ready", p.repo, pr.number)
	}
	changed := s.changeURL(s.orders, s.ordersPull, ready(s.orders, s.ordersPull), ready(s.stock, s.stockPull), "must be merged first")
	started := containersStarted(t, s.f, began)
	t.Logf("a change to two services among 20 started %d instances (goal 2)", started)
	if started != 2 {
		t.Errorf("the change started %d instances", started)
	}
	listed := s.f.must("sandbox", "ls", "--service", "orders", "--pull-request", strconv.Itoa(s.ordersPull.number)).stdout
	if !strings.Contains(listed, changed) {
		t.Errorf("the list lacks %s:\n%s", changed, listed)
	}
	otherPull := s.open(s.orders, "orders", "orders-other")
	other := s.changeURL(s.orders, otherPull, ready(s.orders, otherPull))
	pages := map[string]string{changed: changedPage, other: otherPage, s.url("beta"): stablePage, s.url("prod"): stablePage}
	s.awaitPage(changed, changedPage)
	s.awaitPage(other, otherPage)
	var wg sync.WaitGroup
	for url, want := range pages {
		for range 2 {
			wg.Go(func() {
				for range 100 {
					got := servedAt(t, url)
					if got != want {
						t.Errorf("%s serves %q, want %q", url, got, want)
						return
					}
				}
			})
		}
	}
	wg.Wait()
	for _, url := range []string{changed, s.url("beta")} {
		dom := dumpDOM(t, url)
		if !strings.Contains(dom, pages[url]) {
			t.Errorf("Chromium shows at %s: %s", url, dom)
		}
	}

	_, token, _, _ := service.SplitChangeHostName(strings.TrimPrefix(changed, "http://"))
	for environment, want := range map[string]string{"beta": changedPage, "prod": stablePage} {
		got := servedWith(t, s.url(environment), http.Header{"Baggage": {service.ChangeBaggageKey + "=" + token}})
		if got != want {
			t.Errorf("with the change's baggage, %s serves %q, want %q", environment, got, want)
		}
	}
	for _, url := range []string{s.url("beta"), s.stock.awaitSandbox(s.stockPull.head).URL} {
		got := servedAt(t, url+"/url")
		if got != url {
			t.Errorf("the instance at %s has the URL %q", url, got)
		}
	}
}

func dumpDOM(t *testing.T, url string) string {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, "chromium", "--headless", "--no-sandbox", "--disable-gpu", "--no-proxy-server",
		"--disable-background-networking", "--user-data-dir="+t.TempDir(), "--dump-dom", url).Output()
	if err != nil {
		t.Fatalf("chromium: %v", err)
	}
	return string(out)
}

// containersStarted counts the containers that a fleet has started since a time.
func containersStarted(t *testing.T, f *fleet, since time.Time) int {
	unix := func(at time.Time) string { return strconv.FormatFloat(float64(at.UnixMilli())/1000, 'f', 3, 64) }
	return len(strings.Fields(docker(t, "events", "--since", unix(since), "--until", unix(time.Now()), "--format", "{{.Actor.ID}}",
		"--filter", "event=start", "--filter", "label="+service.DockerLabel+".cluster="+f.cluster)))
}

func (s *changeStory) mergeInOrder() {
	orders, stock := fmt.Sprint(s.orders.repo, "#", s.ordersPull.number), fmt.Sprint(s.stock.repo, "#", s.stockPull.number)
	s.describe(s.stock, s.stockPull, dependsOn(s.orders, s.ordersPull))
	s.stock.await(s.stockPull, "cycle: "+stock+" → "+orders+" → "+stock)
	s.orders.awaitComment(s.ordersPull.number, orders+" → "+stock+" → "+orders)
	s.describe(s.stock, s.stockPull, "")

	s.gitea.AddComment(s.t, s.orders.repo, s.ordersPull.number, forgetest.Writer, "/merge")
	s.orders.awaitReply(s.ordersPull, "Merge requested")
	s.orders.await(s.ordersPull, "check build passed", stock+", which is not merged")
	s.gitea.AddComment(s.t, s.stock.repo, s.stockPull.number, forgetest.Writer, "/merge")
	s.stock.start = s.stock.await(s.stockPull, "Merged as").MergeCommit
	s.orders.start = s.orders.await(s.ordersPull, "Merged as").MergeCommit
}

func (s *changeStory) shipInOrder() {
	s.orders.awaitPromotion("beta", s.orders.start, "succeeded")
	s.awaitPage(s.url("beta"), changedPage)
	awaited := s.stock.awaitPromotion("prod", s.stock.start, "waiting")
	waiting := s.orders.awaitPromotion("prod", s.orders.start, "waiting")
	shown := s.f.do("promotion", "show", waiting.ID).stdout
	if !strings.Contains(shown, "waiting for stock") || servedAt(s.t, s.url("prod")) != stablePage {
		s.t.Fatalf("orders must wait for stock in prod:\n%s", shown)
	}
	shown = s.f.do("promotion", "show", awaited.ID).stdout + s.f.do("promotion", "show", waiting.ID, "-o", "json").stdout
	if !regexp.MustCompile(`(?s)Awaited by:? +orders r.*"awaited_services":\s*\[\s*"stock"`).MatchString(shown) {
		s.t.Errorf("the promotions must name each other:\n%s", shown)
	}
	s.f.must("promote", "prod", "--service", "stock", "--wait")
	s.orders.awaitPromotion("prod", s.orders.start, "succeeded")
	s.awaitPage(s.url("prod"), changedPage)
}

func (s *changeStory) rollBack() {
	rollback := s.f.do("rollback", "prod", "--service", "stock", "--wait")
	if rollback.code != 0 || !strings.Contains(rollback.stderr, "service orders depends on") {
		s.t.Errorf("the rollback of stock does not name orders: %+v", rollback)
	}
	s.awaitPage(s.url("prod"), "front middle orders-2 stock-1")
	s.wantHeard("orders prod dependency.missing")
	s.f.must("rollback", "prod", "--service", "orders", "--wait")
	s.awaitPage(s.url("prod"), "front middle orders-1 stock-1")
	s.wantHeard("orders prod dependency.missing", "orders prod dependency.restored")
}
