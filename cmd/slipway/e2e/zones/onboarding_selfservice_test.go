//go:build e2e

package zones

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/coordinator/identity/login/logintest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

const (
	teamBase = "slipway-test/busybox:latest"
	teamAPI  = "127.0.0.1:7070"
	teamURL  = "http://" + teamAPI

	// The page shows the commit's text, a value that only a reused layer repeats, and the cache mount.
	teamDockerfile = `FROM registry.slipway.internal/shop/base:1
RUN mkdir /www && cat /proc/sys/kernel/random/uuid > /www/layer
COPY greeting /www/
RUN --mount=type=cache,target=/cache cat /www/greeting >> /cache/seen && echo $(cat /www/layer /cache/seen) > /www/index.html
CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]
`
	teamService = `service: web
build: .
deploy: { port: 8080, replicas: 2, health: { interval: 200ms, timeout: 30s, healthy_after: 0s }, stop: { signal: SIGKILL } }
pipeline: [beta, prod]
`
)

// teamProof is a cluster whose coordinator shares its network with the forge and the users.
type teamProof struct {
	*hostingFleet
	gitea *giteatest.Server
	// lead runs commands as the signed-in user, who has no administrator's token.
	lead *hostingFleet
	repo string
	work *forgetest.Clone
}

// TestE2ESourceToProduction takes a team from its first sign-in to production on two shared hosts,
// with a Dockerfile and a service file. The administrator only sets the cluster up.
//
//test:once
//test:long
func TestE2ESourceToProduction(t *testing.T) {
	p := &teamProof{hostingFleet: startEngines(t, "team", teamBase)}
	p.setUp(t)
	p.signIn(t)
	p.user(t, "", "tenant", "create", "shop")
	p.pushBaseImage(t)
	p.repo = p.gitea.CreateRepo(t, "web")
	p.work = forgetest.NewClone(t, p.gitea.GitURL(p.repo, forgetest.Writer))
	p.user(t, p.gitea.Token(forgetest.Owner), "repo", "link", p.gitea.URL+"/"+p.repo, "--token-file", "-")

	commit := p.work.Commit("Add the service", map[string]string{
		"Dockerfile": teamDockerfile, ".slipway/service.yaml": teamService, "greeting": "first\n",
	})
	p.work.Push("HEAD:refs/heads/main")
	first := p.release(t, "first")
	builder, image := p.provenance(t, commit)
	p.anotherTenantIsRefused(t, image)

	// The other host now builds a pull request, and then the default branch.
	p.must(t, "agent", "drain", builder)
	p.buildPullRequest(t)
	commit = p.work.Commit("Change the greeting", map[string]string{"greeting": "second\n"})
	p.work.Push("HEAD:refs/heads/main")
	second := p.release(t, "second")
	if other, _ := p.provenance(t, commit); other == builder {
		t.Errorf("%s built both releases", builder)
	}
	if layer := strings.Fields(first)[0]; strings.TrimSpace(second) != layer+" second" {
		t.Errorf("production serves %q: want the layer %s of the first host, and nothing from the branch", second, layer)
	}
	for _, h := range p.hosts {
		p.must(t, "agent", "gc", h.host.name, "--kind", "engine")
		if left, _ := filepath.Glob(h.dir + "/engines/*/data"); len(left) > 0 { // the pattern is valid
			t.Errorf("engines remain: %v", left)
		}
	}
	p.restartsWithoutTheRegistry(t, builder)
}

// setUp is all that the administrator does.
func (p *teamProof) setUp(t *testing.T) {
	p.gitea = giteatest.Start(t, giteatest.Options{})
	p.gitea.Call(t, forgetest.Owner, "POST /orgs", map[string]any{"username": "acme"}, nil)
	p.env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + p.home, "AWS_ACCESS_KEY_ID=zones", "AWS_SECRET_ACCESS_KEY=zones-secret-key"}
	store := p.proc(&host{name: "s3", addr: hub}, "s3dev", "--data", p.home+"/s3", "--listen", hub+":9000")
	store.start(t)
	t.Cleanup(store.Kill)
	var s3 struct{ Bucket string }
	store.ready(t, &s3)

	p.must(t, "cluster", "init", "--secret", p.home+"/secret")
	settings := fmt.Sprintf(`{ data_dir: %[1]s/hub, listen: "%[2]s", node_listen: "%[3]s:7071", gossip_listen: "%[3]s:7072", bootstrap_expect: 1,
  secret_file: %[1]s/secret, store: { endpoint: "http://%[3]s:9000", region: us-east-1, bucket: %[4]s, path_style: true } }`,
		p.home, teamAPI, hub, s3.Bucket)
	if err := os.WriteFile(p.home+"/hub.yaml", []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	c := &coordinator{proc: p.proc(&host{name: "hub", addr: hub}, "coordinator", "--config", p.home+"/hub.yaml")}
	c.start(t)
	t.Cleanup(c.Kill)
	c.ready(t, c)
	p.coordinators = append(p.coordinators, c)
	p.connect(t)
	for _, h := range p.hosts {
		h.awaitEngine(t)
		p.forwardForge(t, h.engine.host)
	}
	p.startAgents(t, "--set", "warm_networks=0")

	provider := logintest.RegisterWithGitea(t, p.gitea, teamURL+"/auth/callback/gitea")
	for _, step := range [][2]string{
		{provider.ClientSecret, "provider set gitea --forge --issuer " + provider.Issuer + " --client-id " + provider.ClientID},
		{p.gitea.Config().Token, "forge add gitea --url " + p.gitea.URL},
		{"", "tenant template --group acme:owners --cpu 8 --memory 8Gi"},
		{"", "tenant create bank --restricted"},
		{"", "env create beta --tier development"},
		{"", "env create prod --tier production"},
		{
			"{ policy: production, applies: { tier: production }, promote: { from: [beta], approvals: 1, provenance: { ref: default-branch } } }",
			"policy apply -f -",
		},
	} {
		if _, err := p.try(step[0], strings.Fields(step[1])...); err != nil {
			t.Fatal(err)
		}
	}
	for _, h := range p.hosts { // replicas spread only over hosts whose proxy runs
		until(t, "the proxy answers", func() bool {
			_, err := h.request(newHTTPClient(), http.MethodGet, "/.slipway/health")
			return err == nil
		})
	}
}

// forwardForge serves the forge's loopback address on a host too.
func (p *teamProof) forwardForge(t *testing.T, h *host) {
	forge, err := url.Parse(p.gitea.URL)
	if err != nil {
		t.Fatal(err)
	}
	var listener net.Listener
	var g errgroup.Group
	g.Go(func() error {
		runtime.LockOSThread() // the thread ends with this goroutine
		ns, err := os.Open("/run/netns/" + h.name)
		if err != nil {
			return err
		}
		defer ns.Close()
		if err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err == nil {
			listener, err = net.Listen("tcp4", forge.Host)
		}
		return err
	})
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: httputil.NewSingleHostReverseProxy(forge)}}
	server.Start()
	t.Cleanup(server.Close)
}

func (p *teamProof) signIn(t *testing.T) {
	home := t.TempDir()
	p.lead = &hostingFleet{world: &world{bin: p.bin, home: home, env: []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home}}}
	browser := logintest.NewBrowser(t)
	browser.SignInGitea(teamURL+"/auth/login/gitea", forgetest.Owner)
	login := exec.CommandContext(t.Context(), p.bin, "login", teamURL, "--no-browser")
	login.Env = p.lead.env
	stderr, err := login.StderrPipe()
	if err == nil {
		err = login.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewReader(stderr)
	first, _ := lines.ReadString('\n')
	_, code, _ := strings.Cut(strings.TrimSpace(first), "/device?code=")
	if page := browser.Call(teamURL, "SessionService/ApproveLogin", `{"code":"`+code+`"}`); page.Status != http.StatusOK {
		t.Fatalf("cannot approve the sign-in: %d %s\n%s", page.Status, page.Body, first)
	}
	rest, _ := io.ReadAll(lines)
	if err := login.Wait(); err != nil {
		t.Fatalf("slipway login: %v\n%s%s", err, first, rest)
	}
}

func (p *teamProof) user(t *testing.T, input string, args ...string) string {
	t.Helper()
	out, err := p.lead.try(input, args...)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

// pushBaseImage stands in for a public registry.
func (p *teamProof) pushBaseImage(t *testing.T) {
	token := p.user(t, "", "token", "create", "--user", "base-images", "--role", "admin", "--quiet")
	run(t, "docker", "save", "-o", p.home+"/base.tar", teamBase)
	image, err := tarball.ImageFromPath(p.home+"/base.tar", nil)
	if err == nil {
		err = remote.Write(name.MustParseReference(teamAPI+"/shop/base:1"), image,
			remote.WithContext(t.Context()), remote.WithAuth(&authn.Basic{Username: "owner", Password: token}))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// release approves the promotion that the last push leads to, and returns the page that both hosts then serve.
func (p *teamProof) release(t *testing.T, greeting string) (page string) {
	t.Helper()
	var promotion string
	until(t, "a promotion waits for its approval", func() bool {
		if failed := p.user(t, "", "runs", "ls", "--state", "failed", "-o", "name"); failed != "" {
			t.Fatal(p.user(t, "", "logs", failed+"/image"))
		}
		promotion = p.user(t, "", "promotion", "ls", "--needs-approval", "-o", "name")
		return promotion != ""
	})
	p.user(t, "", "promotion", "approve", promotion, "--wait")
	for _, h := range p.hosts {
		until(t, h.host.name+" serves the release", func() bool {
			page = productionPage(h)
			return strings.Contains(page, greeting)
		})
	}
	return page
}

func productionPage(h *serviceHost) string {
	req, _ := http.NewRequest(http.MethodGet, "http://"+h.host.addr+":7080/", nil) // the URL is valid
	req.Host, req.Close = "web.prod.localhost", true
	res, err := newHTTPClient().Do(req)
	if err != nil {
		return ""
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body) // the caller checks the text
	return string(body)
}

// provenance verifies the newest release's statement as the manual says, and returns its agent and image.
func (p *teamProof) provenance(t *testing.T, commit string) (agent, image string) {
	t.Helper()
	needs.Program(t, "jq")
	needs.Program(t, "openssl")
	page, err := os.ReadFile("../../../../docs/security/provenance.md")
	if err != nil {
		t.Fatal(err)
	}
	script := regexp.MustCompile("(?s)## Verify a statement\n+```sh\n(.*?)```").FindSubmatch(page)[1]
	verify := exec.Command("bash", "-eo", "pipefail", "-c", `slipway() { "$0" "$@"; }`+"\n"+string(script), p.bin)
	verify.Env, verify.Dir = p.lead.env, p.lead.home
	if out, err := verify.CombinedOutput(); err != nil || !strings.Contains(string(out), "Verified OK") {
		t.Fatalf("%v\n%s", err, out)
	}
	text, _ := os.ReadFile(filepath.Join(p.lead.home, "statement.json")) // decoding reports the error
	var statement struct {
		Subject []struct {
			Name   string
			Digest map[string]string
		}
		Predicate struct {
			BuildDefinition struct{ InternalParameters struct{ Agent, Trust string } }
		}
	}
	if err := json.Unmarshal(text, &statement); err != nil {
		t.Fatal(err)
	}
	facts, subject := statement.Predicate.BuildDefinition.InternalParameters, statement.Subject[0]
	image = subject.Name + "@sha256:" + subject.Digest["sha256"]
	for _, want := range []string{`"gitCommit":"` + commit, "#build-v1", `"trust":"protected"`, "registry.slipway.internal/shop/base"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the statement lacks %s: %s", want, text)
		}
	}
	if shown := p.user(t, "", "release", "show"); !strings.Contains(shown, image) {
		t.Errorf("the statement is about %s, but the release is:\n%s", image, shown)
	}
	return facts.Agent, image
}

// anotherTenantIsRefused runs on hosts that have the image.
func (p *teamProof) anotherTenantIsRefused(t *testing.T, image string) {
	step := `{ timeout: 5m, steps: [{ image: "` + image + `", command: [cat, /www/greeting], checkout: false, retry: false }] }`
	if out, err := p.try(step, "run", "-t", "bank", "-f", "-", "--follow"); err == nil || strings.Contains(out, "first") {
		t.Errorf("another tenant ran the image: %s", out)
	}
	if out, err := p.try("{ service: copy, deploy: { port: 8080 } }", "deploy", "beta", "-t", "bank", "-f", "-", "--image", image, "--wait"); err == nil {
		t.Errorf("another tenant deployed the image: %s", out)
	}
}

// buildPullRequest leaves a branch's text in the cache mount and the layer cache of its trust level.
func (p *teamProof) buildPullRequest(t *testing.T) {
	p.work.Git("checkout", "-b", "branch")
	commit := p.work.Commit("Change the greeting", map[string]string{"greeting": "branch\n"})
	p.work.Push("HEAD:refs/heads/branch")
	p.work.Git("checkout", "-")
	p.gitea.OpenPullRequest(t, p.repo, forgetest.Writer, p.repo, "branch", "Change the greeting")
	until(t, "the pull request is built", func() bool {
		return slices.ContainsFunc(p.gitea.Statuses(t, p.repo, commit), func(s forgetest.Reported) bool { return s.State == "success" })
	})
}

func (p *teamProof) restartsWithoutTheRegistry(t *testing.T, drained string) {
	h := p.hosts[slices.IndexFunc(p.hosts, func(h *serviceHost) bool { return h.host.name != drained })]
	until(t, "the drained host has no instance", func() bool {
		return !strings.Contains(p.user(t, "", "service", "show", "prod"), drained)
	})
	p.coordinators[0].Kill()
	running, err := h.docker("ps", "-q", "--filter", "label=io.slipway.hosted.service=prod/web")
	if err == nil {
		_, err = h.docker(append([]string{"kill"}, strings.Fields(running)...)...)
	}
	if err != nil {
		t.Fatal(err)
	}
	until(t, "the service runs again", func() bool { return strings.Contains(productionPage(h), "second") })
}
