//go:build e2e

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	platformSecret = "open-sesame"
	buildCheck     = "build (push)"
	volumeConfig   = "  volumes: [data:/www/data]\n"

	// platformServer serves $PAGE if it has the secret, and lists its starts in data/starts.
	platformServer = `deploy:
  command: |
    test "$KEY" = ` + platformSecret + ` || exit 3
    mkdir -p /www/data && echo "$PAGE" | tee -a /www/data/starts > /www/index.html
    exec httpd -f -p "$PORT" -h /www
  port: 8080
  secrets: [KEY]
  health: { http: /, interval: 200ms, healthy_after: 0 }
  stop: { signal: SIGKILL }
`
	platformBuild = `on: push
steps: [{ id: s, executor: process, checkout: false, secrets: [KEY], run: 'test "$KEY" = ` + platformSecret + `' }]
`
)

// platform is a cluster with one host, a secret, two environments and a repository on the GitHub double.
type platform struct {
	*project
	c          *council
	agent      *host
	metricsURL string
	// image is what deploy and pushToBeta release.
	image string
	// agentSettings is appended to the agent.yaml of a host that joins.
	agentSettings string
}

func newPlatform(t *testing.T) *platform {
	t.Helper()
	if !testkit.Full() {
		return startPlatform(t, "", 1)
	}
	old, err := oldBinary()
	if err != nil {
		t.Fatal(err)
	}
	return startPlatform(t, old, 3)
}

// startPlatform starts the coordinators and the agent with the given binary, or the current one for "".
func startPlatform(t *testing.T, bin string, members int, settings ...string) *platform {
	t.Helper()
	needs.Root(t)
	needs.Image(t, busybox)
	d := &platform{c: newCouncil(t), image: busybox}
	d.c.raftMultiplier = 3 // as documented for hosts with shared CPUs: a restore is refused during an election
	current := d.c.bin
	d.c.bin = cmp.Or(bin, current)
	for i := range members {
		address := free(t)
		d.c.more = "debug_listen: " + address + "\n" + strings.Join(settings, "")
		if d.c.add(fmt.Sprint("z", i), members); i == 0 {
			d.metricsURL = "http://" + address + "/metrics"
		}
	}
	for _, s := range d.c.seats {
		s.ready()
	}
	d.c.agreed(d.c.seats, members, members)
	f := d.c.fleet(d.c.seats[0])
	f.bin, f.other = d.c.bin, &d.c.store // this version changes nothing on a release before the previous one
	defer func() { f.bin = current }()
	var info struct{ Cluster string }
	f.must("whoami", "-o", "json").decode(t, &info)
	f.cluster = info.Cluster
	d.agent = d.joinHost(t, f)

	f.pipe(platformSecret, "secret", "set", "KEY")
	f.must("env", "create", "beta", "--tier", "development")
	f.must("env", "create", "prod", "--tier", "production")
	server := githubtest.Start(t, githubtest.App)
	d.project = newProject(t, f, server, server.Config())
	t.Cleanup(func() {
		if t.Failed() {
			log, _ := os.ReadFile(d.c.seats[0].dir + ".log")
			t.Logf("%s%s%s\n%s", f.do("service", "ls").stdout, f.do("promotion", "ls").stdout, f.do("cluster", "status").stdout, log[max(0, len(log)-6000):])
		}
	})
	return d
}

// joinHost starts an agent from its own copy of the binary, which an upgrade replaces.
func (d *platform) joinHost(t *testing.T, f *fleet) *host {
	t.Helper()
	t.Cleanup(func() {
		f.sweep()
		f.sweepPrivateEngines()
		filter := "label=" + service.DockerLabel + ".cluster=" + f.cluster
		for _, kind := range [][2][]string{{{"ps", "-aq"}, {"rm", "-f"}}, {{"network", "ls", "-q"}, {"network", "rm"}}, {{"volume", "ls", "-q"}, {"volume", "rm"}}} {
			if ids := strings.Fields(docker(t, append(kind[0], "--filter", filter)...)); len(ids) > 0 {
				if out, err := exec.Command("docker", append(kind[1], ids...)...).CombinedOutput(); err != nil {
					t.Logf("cannot clean up: %s", out)
				}
			}
		}
	})
	dir, token := f.path("data/agent"), strings.TrimSpace(f.must("agent", "token", "create", "--quiet").stdout)
	f.must("agent", "join", d.c.seats[0].NodeAddr, "--token", token, "--data", dir)
	port := func() (port string) {
		for port < "30000" { // the five-digit ports below are for TCP services
			_, port, _ = net.SplitHostPort(free(t))
		}
		return port
	}
	config := fmt.Sprintf("proxy: { listen: 127.0.0.1, http_port: %s, https_port: %s, mesh_port: %s }\n", port(), port(), port())
	if err := os.WriteFile(filepath.Join(dir, "agent.yaml"), []byte(config+d.agentSettings), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("cp", d.c.bin, f.path("slipway")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return f.launch(&host{bin: f.path("slipway"), name: "h1", dir: dir, executors: "docker,process"}, true)
}

// deploy rolls out a service in beta without a pipeline.
func (d *platform) deploy(name, page, more string) {
	d.t.Helper()
	file := d.f.path(name + ".yaml")
	if err := os.WriteFile(file, []byte("service: "+name+"\n"+platformServer+"  env: { PAGE: "+page+" }\n"+more), 0o644); err != nil {
		d.t.Fatal(err)
	}
	d.f.must("deploy", "beta", "--file", file, "--image", d.image, "--wait")
}

// pushToBeta pushes a version of the service web and follows it into beta. It returns the promotion that waits for prod.
func (d *platform) pushToBeta(page string) (promotion string) {
	d.t.Helper()
	commit := d.push("main", map[string]string{
		".slipway/build.yaml": platformBuild,
		".slipway/service.yaml": "service: web\nrelease: { workflow: build, image: " + d.image + " }\n" + platformServer + "  env: { PAGE: " + page + " }\n" +
			"environments: { prod: { approvals: { count: 1 } } }\npipeline: [beta, prod]\n",
	})
	d.awaitStatus(commit, buildCheck, "success")
	d.f.eventually(page+" waits for an approval", func() bool {
		var list struct {
			Promotions []struct{ ID, Commit, State string }
		}
		if r := d.f.do("promotion", "ls", "prod", "--service", "web", "-o", "json"); r.code == 0 {
			r.decode(d.t, &list)
		}
		if p := list.Promotions; len(p) > 0 && p[0].Commit == commit && p[0].State == "waiting" {
			promotion = p[0].ID
		}
		return promotion != ""
	})
	d.onlyRun(commit)
	if got := d.page("beta", "web"); got != page {
		d.t.Errorf("beta serves %q, want %q", got, page)
	}
	d.wantMetric(`slipway_promotions{environment="prod",state="waiting",tenant="default"} 1`)
	return promotion
}

func (d *platform) approve(promotion, page string) {
	d.t.Helper()
	d.f.signedIn("rita").slipway(0, "succeeded", "promotion", "approve", promotion, "--wait")
	if got := d.page("prod", "web"); got != page {
		d.t.Errorf("prod serves %q, want %q", got, page)
	}
}

func (d *platform) serviceURL(environment, name string) string {
	d.t.Helper()
	var s struct{ URL string }
	d.f.must("service", "show", environment, "--service", name, "-o", "json").decode(d.t, &s)
	return s.URL
}

func (d *platform) page(environment, name string) string {
	d.t.Helper()
	return servedAt(d.t, d.serviceURL(environment, name))
}

// containers returns the sorted IDs of a service's containers, or of all for "".
func (d *platform) containers(key string) []string {
	d.t.Helper()
	args := []string{"ps", "-aq", "--filter", "label=" + service.DockerLabel + ".cluster=" + d.f.cluster}
	if key != "" {
		args = append(args, "--filter", "label="+service.DockerLabel+".service="+key)
	}
	return slices.Sorted(slices.Values(strings.Fields(docker(d.t, args...))))
}

// startTraffic requests services in beta until stop is called. A failed request or another page fails the test.
func (d *platform) startTraffic(names ...string) (stop func()) {
	d.t.Helper()
	ctx, cancel := context.WithCancel(d.t.Context())
	var clients sync.WaitGroup
	stop = func() { cancel(); clients.Wait() }
	d.t.Cleanup(stop)
	for _, name := range names {
		address := d.serviceURL("beta", name)
		want := servedAt(d.t, address)
		public, err := url.Parse(address)
		if err != nil {
			d.t.Fatal(err)
		}
		clients.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-ctx.Done():
					d.t.Logf("%s answered %d requests", name, n)
					return
				case <-time.After(50 * time.Millisecond):
				}
				if got, err := fetchText(ctx, "http://127.0.0.1:"+public.Port(), public.Host); ctx.Err() == nil && strings.TrimSpace(got) != want {
					d.t.Errorf("request %d to %s got %q (%v), want %q", n, name, got, err, want)
					return
				}
			}
		})
	}
	return stop
}

func fetchText(ctx context.Context, address, host string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return "", err
	}
	req.Host = host
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return string(body), err
}

func (d *platform) metrics() string {
	text, _ := fetchText(d.t.Context(), d.metricsURL, "") // empty until the listener is up
	return text
}

// wantMetric waits until the first coordinator exports a line.
func (d *platform) wantMetric(line string) {
	d.t.Helper()
	d.f.eventually("the metrics have "+line, func() bool { return strings.Contains(d.metrics(), "\n"+line+"\n") })
}

func (d *platform) awaitOutput(text string, args ...string) {
	d.t.Helper()
	var last result
	defer func() {
		if !strings.Contains(last.stdout, text) {
			d.t.Log(last)
		}
	}()
	d.f.eventually("the output has "+text, func() bool {
		last = d.f.do(args...)
		return strings.Contains(last.stdout, text)
	})
}
