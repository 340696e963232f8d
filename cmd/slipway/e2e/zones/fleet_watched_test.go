//go:build e2e

package zones

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/pki"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	prometheusAddress = "127.0.0.1:9090"
	certificateLife   = 90 * 24 * time.Hour
)

// watchedFleet is three coordinators, two hosts with two slots each, and a Prometheus server. The first host
// and the last coordinator have small disks, and that coordinator has a tls.cert_file.
type watchedFleet struct{ *hostingFleet }

func newWatchedFleet(t *testing.T) *watchedFleet {
	t.Helper()
	needs.Program(t, "prometheus")
	f := &watchedFleet{startEngines(t, "watch", localStepImage)}
	for _, dir := range []string{f.hosts[0].dir, f.home + "/wcc"} {
		run(t, "mkdir", dir)
		run(t, "mount", "-t", "tmpfs", "-o", "size=4g,nr_inodes=4000,mode=755", "small", dir)
		t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	}
	f.raftMultiplier = 3
	f.foundCoordinators(t, "w", "debug_listen: 0.0.0.0:7073\nmembership: { stabilise: 1s }\nagents: { heartbeat: 1s, suspect_after: 10s }\n")
	f.issueCertificate(t, certificateLife)
	last := f.coordinators[2]
	run(t, "sh", "-c", `echo "tls: { cert_file: $1/api.pem, key_file: $1/api.pem }" >>"$1/wcc.yaml"`, "sh", f.home)
	last.signal(t, syscall.SIGTERM)
	last.ended(t)
	last.start(t)
	last.ready(t, last)
	f.must(t, "cluster", "snapshot", "save", f.home+"/snapshot") // or the backup is overdue
	f.startPrometheus(t)
	f.startHosts(t)
	return f
}

// startHosts returns once each agent has seen a container reach the bucket.
func (f *watchedFleet) startHosts(t *testing.T) {
	t.Helper()
	for _, h := range f.hosts {
		h.awaitEngine(t)
		run(t, "sh", "-ec", `docker save "$1" | docker -H "$2" load
			ip netns exec "$3" iptables -w -t mangle -A FORWARD -p tcp --dport 9000 --tcp-flags FIN FIN`,
			"sh", localStepImage, h.socket(), h.engine.host.name)
	}
	f.env = append(f.env, "SLIPWAY_PRIVATE_ENGINES=false", "SLIPWAY_HEALTH_COMMAND=! ip link show broken")
	f.startAgents(t, "--set", "slots=2", "--set", "warm_networks=0", "--set", "health_interval=1s")
	for _, h := range f.hosts {
		until(t, "a container has connected to the bucket", func() bool {
			rules, _ := h.host.command("iptables", "-w", "-t", "mangle", "-vS", "FORWARD").Output()
			return regexp.MustCompile(`dport 9000.* -c [1-9]`).Match(rules)
		})
	}
}

func (f *watchedFleet) startPrometheus(t *testing.T) {
	t.Helper()
	rules, err := filepath.Abs("../../../../deploy/observability/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var targets []string
	for _, c := range f.coordinators {
		targets = append(targets, `"`+c.host.addr+`:7073"`)
	}
	config := fmt.Sprintf(`global: { scrape_interval: 1s, evaluation_interval: 1s }
rule_files: [%q]
scrape_configs: [{ job_name: slipway, static_configs: [{ targets: [%s] }] }]
`, rules, strings.Join(targets, ", "))
	err = os.WriteFile(f.home+"/prometheus.yml", []byte(config), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	server := &proc{host: &host{addr: hub}, log: f.home + "/prometheus.log", args: []string{
		"prometheus", "--config.file", f.home + "/prometheus.yml", "--storage.tsdb.path", f.home + "/tsdb", "--web.listen-address", prometheusAddress,
	}}
	server.start(t)
	t.Cleanup(func() { server.Kill() })
}

// issueCertificate replaces the last coordinator's tls.cert_file.
func (f *watchedFleet) issueCertificate(t *testing.T, life time.Duration) (repair func()) {
	t.Helper()
	secret, err := pki.OpenSecret(f.home + "/secret")
	if err != nil {
		t.Fatal(err)
	}
	last := f.coordinators[2]
	bundle, err := secret.Authority.Issue(pki.RoleCoordinator, last.Node, []string{last.host.addr}, life)
	if err != nil {
		t.Fatal(err)
	}
	err = atomicfile.Write(f.home+"/api.pem", bundle.Pair, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	return func() { f.issueCertificate(t, certificateLife) }
}

func (f *watchedFleet) runOn(t *testing.T, h *serviceHost, command string) (id string) {
	t.Helper()
	return f.submit(t, fmt.Sprintf("steps: [{ id: s, image: %q, tags: { zone: %s }, run: %q }]", localStepImage, h.host.zone, command))
}

type sample struct{ Metric map[string]string }

func (*watchedFleet) query(expr string) ([]sample, error) {
	res, err := http.Get("http://" + prometheusAddress + "/api/v1/query?query=" + url.QueryEscape(expr))
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", expr, res.Status)
	}
	var body struct{ Data struct{ Result []sample } }
	err = json.NewDecoder(res.Body).Decode(&body)
	return body.Data.Result, err
}

func (f *watchedFleet) holds(expr string) bool {
	samples, _ := f.query(expr) // an error has no result
	return len(samples) > 0
}

// await waits until all sources show the signals together.
func (f *watchedFleet) await(t *testing.T, want signals) {
	t.Helper()
	var difference string
	testkit.Within(t, 2*patience, fmt.Sprintf("all sources show %+v", want), func() bool {
		difference = f.compareAlerts(want)
		if difference == "" {
			difference = f.compareAPI(t, want)
		}
		return difference == ""
	}, func() any { return difference })
}

func (f *watchedFleet) compareAlerts(want signals) (difference string) {
	samples, err := f.query("count by (alertname) (ALERTS)")
	var alerts []string
	for _, s := range samples {
		alerts = append(alerts, strings.TrimPrefix(s.Metric["alertname"], "Slipway"))
	}
	slices.Sort(alerts)
	if err != nil || !slices.Equal(alerts, want.alerts) {
		return fmt.Sprintf("the alerts are %v (%v)", alerts, err)
	}
	queries := []string{want.metric}
	for state := range strings.FieldsSeq(want.hosts) {
		queries = append(queries, fmt.Sprintf("max(slipway_agents{state=%q}) == %d", state, strings.Count(want.hosts, state)))
	}
	for _, expr := range queries {
		if expr != "" && !f.holds(expr) {
			return "no result for " + expr
		}
	}
	return ""
}

func (f *watchedFleet) compareAPI(t *testing.T, want signals) (difference string) {
	status := f.coordinators[0].seen()
	warnings := strings.Join(status.GetWarnings(), "\n")
	unexpected := want.warning == "" && warnings != ""
	if status.GetCluster() == "" || unexpected || !strings.Contains(warnings, want.warning) {
		return fmt.Sprint("the status is ", status)
	}
	res, err := f.coordinators[0].api.Admin().ListAgents(t.Context(), &pb.ListAgentsRequest{})
	states := map[string]string{}
	for _, a := range res.GetAgents() {
		states[a.GetName()] = a.GetState()
	}
	if states["watch-a"]+" "+states["watch-b"] != want.hosts {
		return fmt.Sprintf("the agents are %v (%v)", states, err)
	}
	return ""
}

// wantDoctor runs doctor on the first "host" or the last "coordinator".
func (f *watchedFleet) wantDoctor(t *testing.T, role string, patterns ...string) {
	t.Helper()
	h := f.hosts[0]
	cmd := h.host.command(f.bin, "doctor", "--data", h.dir)
	cmd.Env = append(slices.Clone(h.env), "DOCKER_HOST="+h.socket())
	if role == "coordinator" {
		cmd = f.coordinators[2].host.command(f.bin, "doctor", "--coordinator", f.home+"/wcc.yaml")
		cmd.Env = f.coordinators[2].env
	}
	output, err := cmd.CombinedOutput()
	for _, pattern := range patterns {
		fails := strings.Contains(pattern, "+fail")
		if !regexp.MustCompile("(?m)^"+pattern).Match(output) || fails != (err != nil) {
			t.Errorf("want %q; doctor ends with %v:\n%s", pattern, err, output)
		}
	}
}
