//go:build e2e

package zones

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/fleet/join"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// The services of the tenants shop and bank. Web may call billing, but not ledger.
var serviceFiles = map[string]struct{ tenant, image, text string }{
	"db": {"shop", postgresImage, `
deploy:
  port: 5432
  protocol: tcp
  env: { VERSION: "%s" }
  volumes: [data:/var/lib/postgresql/data]
  health: { command: [pg_isready, -h, 127.0.0.1], interval: 5s, timeout: 30s, healthy_after: 0s }`},
	"web": {"shop", shopImage, `
peers: [billing, ledger, db]
deploy:
  port: 8080
  replicas: 2
  before: [/shop, migrate]
  env: { VERSION: "%s", GATE: "http://` + hubRegistry + `/gate" }
  secrets: { TOKEN: token }
  health: { http: /healthz, interval: 1s, timeout: 30s, healthy_after: 0s }`},
	"billing": {"bank", shopImage, `
allow: [shop/web]
deploy:
  port: 8080
  public: false
  replicas: 2
  env: { VERSION: "%s" }
  health: { http: /healthz, interval: 1s, timeout: 30s, healthy_after: 0s }`},
	"ledger": {"bank", shopImage, `
deploy:
  port: 8080
  public: false
  env: { VERSION: "%s" }
  health: { http: /healthz, timeout: 30s, healthy_after: 0s }`},
}

const shopToken = "correct-horse-battery"

// hostingProof is the state of TestE2EHosting.
type hostingProof struct {
	*hostingFleet
	traffic *traffic
	rows    int
	// data is the host with the database's volume.
	data, other *serviceHost
}

// TestE2EHosting runs two tenants' services and a PostgreSQL on two hosts. No request may
// fail and no row may be lost through rollouts and the failure of each part of the fleet.
//
//test:once
//test:long
//test:suite e2e chaos
func TestE2EHosting(t *testing.T) {
	p := &hostingProof{hostingFleet: newHostingFleet(t)}
	p.deployAll(t)
	p.traffic = p.startTraffic(t)
	for _, stage := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"the probes", p.compareProbes},
		{"ten rollouts", p.tenRollouts},
		{"a bad release", p.badRelease},
		{"a rollback", p.rollBack},
		{"a drain", p.drain},
		{"a leader kill in a rollout", p.killLeader},
		{"an agent kill", p.killAgent},
		{"a restart of all coordinators", p.shortenCertificates},
	} {
		stage.run(t)
		p.insertRow(t)
		p.traffic.check(t, stage.name)
	}
	p.loseCoordinators(t)
	p.traffic.check(t, "the loss of all coordinators")
	_ = p.traffic.tasks.Stop()
	p.reboot(t)
	p.rejoin(t)
	p.joinAsNewAgent(t)
}

func (p *hostingProof) deploy(name, version string, flags ...string) error {
	s := serviceFiles[name]
	text := "service: " + name + fmt.Sprintf(s.text, version) + "\n"
	if version == "bad" {
		text = strings.Replace(text, "interval: 1s, timeout: 30s", "interval: 200ms, timeout: 1s, deadline: 4s", 1)
	}
	_, err := p.try(text, append([]string{"deploy", "beta", "-t", s.tenant, "-f", "-", "--image", s.image}, flags...)...)
	return err
}

func (p *hostingProof) sql(t *testing.T, statement string) string {
	t.Helper()
	out, err := p.try(statement, "service", "exec", "beta", "-s", "db", "--", "psql", "-h", "127.0.0.1", "-U", "postgres", "-qAt", "-v", "ON_ERROR_STOP=1")
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

const countRows = "select count(*) from orders"

func (p *hostingProof) insertRow(t *testing.T) {
	t.Helper()
	p.rows++
	if got := p.sql(t, "insert into orders values (1); "+countRows+";"); got != fmt.Sprint(p.rows) {
		t.Fatalf("the table has %s rows, want %d", got, p.rows)
	}
}

func (p *hostingProof) deployAll(t *testing.T) {
	p.must(t, "env", "create", "beta", "--tier", "development")
	p.must(t, "tenant", "create", "shop", "--grant", "host_access")
	p.must(t, "tenant", "create", "bank", "--restricted")
	if _, err := p.try(shopToken, "secret", "set", "token", "-t", "shop"); err != nil {
		t.Fatal(err)
	}
	for _, h := range p.hosts { // replicas spread only over hosts whose proxy runs
		until(t, "the proxy answers", func() bool {
			_, err := h.request(newHTTPClient(), http.MethodGet, "/.slipway/health")
			return err == nil
		})
	}
	var g errgroup.Group
	for _, name := range []string{"db", "billing", "ledger"} {
		g.Go(func() error { return p.deploy(name, "0", "--wait") })
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	p.sql(t, "create table orders (n int);")
	p.insertRow(t)
	for _, name := range []string{"db", "web"} { // the row survives a deployment
		if err := p.deploy(name, "1", "--wait"); err != nil {
			t.Fatal(err)
		}
	}
	p.data, p.other = p.hosts[0], p.hosts[1]
	if len(p.data.containers("db")) == 0 {
		p.data, p.other = p.other, p.data
	}
	p.awaitService(t, "web", "runs on both hosts", func(s *pb.Service) bool { return servesFrom(s, p.data) && servesFrom(s, p.other) })
}

// compareProbes runs one probe in an instance and in a step.
func (p *hostingProof) compareProbes(t *testing.T) {
	want := []string{
		"probe: I am web in beta at version 1",
		fmt.Sprint("probe: secret of length ", len(shopToken)),
		"probe: web 200 beta/web <nil>",
		"probe: billing 200 beta/web <nil>",
		"probe: ledger 403 denied <nil>",
		"probe: db reachable: true",
		"probe: Docker socket: false",
	}
	workflow := "timeout: 5m\nsteps:\n- { id: probe, runs_in: environment, service: web, checkout: false, image: '" + shopImage + "', command: [/shop, probe] }\n"
	for _, args := range [][]string{
		{"service", "exec", "beta", "-s", "web", "--", "/shop", "probe"},
		{"run", "-t", "shop", "-f", "-", "--environment", "beta", "--follow"},
	} {
		out, err := p.try(workflow, args...)
		if got := regexp.MustCompile(`probe: .*`).FindAllString(out, -1); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%s %s: %v\n%s", args[0], args[1], err, out)
		}
	}
}

func (p *hostingProof) awaitVersion(t *testing.T, want string) {
	t.Helper()
	p.awaitService(t, "web", "settles", settled)
	for _, h := range slices.Repeat(p.hosts, 2) {
		until(t, h.host.name+" serves version "+want, func() bool {
			got, err := h.request(newHTTPClient(), http.MethodGet, "/version")
			return err == nil && got == want
		})
	}
}

// tenRollouts rolls out the caller and its peer five times each, concurrently.
func (p *hostingProof) tenRollouts(t *testing.T) {
	var g errgroup.Group
	for _, name := range []string{"web", "billing"} {
		g.Go(func() (err error) {
			for version := 2; version <= 6 && err == nil; version++ {
				err = p.deploy(name, fmt.Sprint(version), "--wait")
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	p.awaitVersion(t, "6")
	// Each coordinator reaches both agents, which are connected to two different ones.
	for _, c := range p.coordinators {
		logs := p.must(t, "service", "logs", "beta", "-s", "web", "--url", c.URL)
		if strings.Count(logs, "serving version 6") != 2 || strings.Count(logs, "before | migrated with ***") != 6 || strings.Contains(logs, shopToken) {
			t.Fatalf("logs through %s:\n%s", c.host.name, logs)
		}
	}
}

func (p *hostingProof) badRelease(t *testing.T) {
	if err := p.deploy("web", "bad", "--wait"); err == nil || !strings.Contains(err.Error(), "did not become healthy") {
		t.Fatalf("the bad release: %v", err)
	}
	p.awaitVersion(t, "6")
}

func (p *hostingProof) rollBack(t *testing.T) {
	p.must(t, "rollback", "beta", "-s", "web", "--to", "5", "--wait")
	p.awaitVersion(t, "5")
}

// awaitMove waits until the stateless services serve from the other host alone.
func (p *hostingProof) awaitMove(t *testing.T, from *serviceHost) {
	t.Helper()
	for _, name := range []string{"web", "billing"} {
		p.awaitService(t, name, "leaves "+from.host.name, func(s *pb.Service) bool { return s.GetHealthy() == 2 && !servesFrom(s, from) })
	}
}

// drain moves the stateless instances. The database stays with its volume.
func (p *hostingProof) drain(t *testing.T) {
	db := p.data.containers("db")
	p.must(t, "agent", "drain", p.data.host.name)
	p.awaitMove(t, p.data)
	p.awaitService(t, "web", "settles", settled)
	if got := p.data.containers("db"); len(db) != 1 || !slices.Equal(got, db) {
		t.Fatalf("the database's container was %v and is %v", db, got)
	}
	p.must(t, "agent", "resume", p.data.host.name)
}

func (p *hostingProof) killLeader(t *testing.T) {
	leader, _ := p.leads(t)
	if err := p.deploy("web", "slow"); err != nil {
		t.Fatal(err)
	}
	p.awaitService(t, "web", "is rolling out", func(s *pb.Service) bool { return s.GetLatest().GetPhase() == "rolling" })
	leader.Kill()
	// The new instances become healthy only now, so the rollout cannot have finished.
	p.gateOpen.Store(true)
	p.awaitVersion(t, "slow")
	leader.start(t)
	leader.ready(t, leader)
	p.voting(t)
}

// killAgent keeps an agent down until its instances have moved. Its proxy and the
// database serve meanwhile, and it stops the replaced instances when it returns.
func (p *hostingProof) killAgent(t *testing.T) {
	db := p.data.containers("db")
	p.awaitService(t, "web", "runs on the host", func(s *pb.Service) bool { return settled(s) && servesFrom(s, p.data) })
	web := p.data.containers("web") // the bad release's kept instance may be among them
	p.data.Kill()
	p.awaitMove(t, p.data)
	p.data.start(t)
	p.data.ready(t, &struct{}{})
	until(t, "the replaced instances stop", func() bool { return len(p.data.containers("web")) < len(web) })
	p.awaitService(t, "db", "settles", settled)
	if got := p.data.containers("db"); !slices.Equal(got, db) {
		t.Fatalf("the database's container was %v and is %v", db, got)
	}
}

func (h *serviceHost) certificateEnd(t *testing.T) time.Time {
	t.Helper()
	kit, err := join.Load(h.dir + "/kit.json")
	if err != nil {
		t.Fatal(err)
	}
	return kit.NotAfter
}

// startCoordinators starts all of them, with another life of node certificates.
func (p *hostingProof) startCoordinators(t *testing.T, certificates string) {
	t.Helper()
	for _, c := range p.coordinators {
		path := p.home + "/" + c.host.name + ".yaml"
		text, err := os.ReadFile(path)
		if err == nil {
			settings, _, _ := strings.Cut(string(text), "node_certificates:")
			err = os.WriteFile(path, []byte(settings+"node_certificates: "+certificates+"\n"), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		c.start(t)
	}
	for _, c := range p.coordinators {
		c.ready(t, c)
	}
	p.leads(t)
}

func (p *hostingProof) killCoordinators(t *testing.T) {
	for _, c := range p.coordinators {
		c.Kill()
	}
}

// shortenCertificates comes last, so that no certificate expires during an earlier fault.
func (p *hostingProof) shortenCertificates(t *testing.T) {
	p.killCoordinators(t)
	p.startCoordinators(t, "30s")
	p.must(t, "cluster", "rotate-gossip-key") // every agent renews its certificate
	for _, h := range p.hosts {
		until(t, h.host.name+" has a short certificate", func() bool { return time.Until(h.certificateEnd(t)) < time.Minute })
	}
}

func (p *hostingProof) loseCoordinators(t *testing.T) {
	p.killCoordinators(t)
	// Agents still replace containers, also after a restart of their own.
	host := p.hosts[slices.IndexFunc(p.hosts, func(h *serviceHost) bool { return len(h.containers("ledger")) > 0 })]
	removed := host.containers("ledger")
	host.Kill()
	if _, err := host.docker("rm", "-f", removed[0]); err != nil {
		t.Fatal(err)
	}
	host.start(t)
	until(t, "the removed container is replaced", func() bool { return len(host.containers("ledger")) == 1 })
	for _, h := range p.hosts {
		until(t, "the certificate expires", func() bool { return time.Now().After(h.certificateEnd(t).Add(time.Second)) })
	}
	p.traffic.check(t, "the expiry of the certificates")
	// Orders reuse connections between the proxies. A new proxy process has to open new ones.
	p.data.Kill()
	p.data.args = append(p.data.args, "--set", "proxy.trusted_proxies="+hub+"/32")
	starts := func() int { return strings.Count(tail(p.data.dir+"/proxy/proxy.log"), "the proxy is serving") }
	before := starts()
	p.data.start(t)
	until(t, "the proxy is replaced", func() bool { return starts() > before })
}

// reboot restarts the database's host without a coordinator and with an expired certificate.
// The other host's engine restarts under its running agent.
func (p *hostingProof) reboot(t *testing.T) {
	p.other.engine.signal(t, syscall.SIGTERM)
	p.data.powerOff(t)
	p.other.engine.ended(t)
	p.other.engine.start(t)
	p.data.engine.start(t)
	p.data.awaitEngine(t)
	p.data.start(t)
	for _, h := range p.hosts {
		until(t, "orders work again", func() bool { _, err := h.request(newHTTPClient(), http.MethodPost, "/order"); return err == nil })
	}
	until(t, "the database has recovered its rows", func() bool {
		got, _ := p.data.docker("exec", p.data.containers("db")[0], "psql", "-h", "127.0.0.1", "-U", "postgres", "-qAtc", countRows)
		return got == fmt.Sprint(p.rows)
	})
}

// rejoin starts the coordinators. The hosts replace their expired certificates, and the database keeps running.
func (p *hostingProof) rejoin(t *testing.T) {
	before := p.data.containers("db")
	p.startCoordinators(t, "24h")
	for _, h := range p.hosts {
		until(t, h.host.name+" rejoins", func() bool { return time.Until(h.certificateEnd(t)) > time.Hour })
	}
	p.awaitService(t, "db", "settles", settled)
	if got := p.data.containers("db"); !slices.Equal(got, before) {
		t.Fatalf("the database's container was %v and is %v", before, got)
	}
	p.insertRow(t)
}

// joinAsNewAgent admits the database's host as a new agent, which takes over the volume.
func (p *hostingProof) joinAsNewAgent(t *testing.T) {
	before := p.data.containers("db")
	p.data.Kill()
	p.must(t, "agent", "remove", p.data.host.name, "--yes")
	p.joinHost(t, p.data, "--force")
	p.data.start(t)
	until(t, "the database is replaced", func() bool { now := p.data.containers("db"); return len(now) > 0 && !slices.Equal(now, before) })
	p.awaitService(t, "db", "settles", settled)
	p.insertRow(t)
}
