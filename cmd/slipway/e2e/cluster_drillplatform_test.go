//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// TestE2EDrillsPlatform upgrades a cluster that has secrets, a linked repository, services and
// a pipeline, then loses it and restores its snapshot into a new one. With `make chaos` the
// cluster has three coordinators; otherwise it has one, and the upgrade and replaceNewer are left out.
//
//test:suite e2e drills
//test:once
func TestE2EDrillsPlatform(t *testing.T) {
	t.Parallel()
	d := newPlatform(t)
	d.deploy("unchanged", "one", "")
	d.deploy("stateless", "one", "")
	d.deploy("stateful", "one", volumeConfig)
	waiting := d.pushToBeta("first")
	stopTraffic := d.startTraffic("unchanged")

	if testkit.Full() {
		before := d.containers("")
		d.upgrade()
		d.wantContainers("", before)
		d.approve(waiting, "first")
		waiting = d.pushToBeta("second")
	}
	page := d.page("beta", "web")

	joinToken := strings.TrimSpace(d.f.must("agent", "token", "create", "--quiet").stdout)
	snapshot := d.f.path("snapshot")
	d.wantMetric("slipway_snapshot_saved_timestamp_seconds 0")
	d.f.must("cluster", "snapshot", "save", snapshot)
	if strings.Contains(d.metrics(), "\nslipway_snapshot_saved_timestamp_seconds 0\n") {
		t.Error("the metrics do not show the snapshot")
	}
	keys, err := os.ReadFile(d.keyFile())
	if err != nil {
		t.Fatal(err)
	}

	// The snapshot lacks all of this.
	d.f.must("agent", "join", d.c.seats[0].NodeAddr, "--token", joinToken, "--data", d.f.path("late"))
	d.deploy("stateless", "two", "")
	d.deploy("stateful", "two", volumeConfig)
	for _, replicas := range []string{"0", "1"} {
		d.f.must("service", "scale", "beta", replicas, "--service", "web", "--wait")
	}
	d.f.eventually("replaced containers are removed", func() bool { return len(d.containers("beta/stateless")) == 1 && len(d.containers("beta/web")) == 1 })
	before := d.containers("")
	stopTraffic()
	stopTraffic = d.startTraffic("unchanged", "stateless", "stateful", "web")

	d.loseCoordinators()
	missed := d.push("topic", map[string]string{"note": "pushed during the outage\n"})
	d.restore(snapshot)
	if r := d.f.do("agent", "join", d.c.seats[0].NodeAddr, "--token", joinToken, "--data", d.f.path("again")); r.code != exitRefused || !strings.Contains(r.stderr, "expired") {
		t.Errorf("a used join token after the restore: %s", r)
	}
	d.restoreKeys(keys)
	d.awaitStatus(missed, buildCheck, "success")
	d.onlyRun(missed)

	for _, name := range []string{"stateless", "stateful"} {
		d.awaitOutput("service beta/"+name+" of tenant default: release r2 was deployed after the restored snapshot", "cluster", "status")
	}
	d.wantMetric(`slipway_service_instances{environment="beta",state="healthy",tenant="default"} 4`)
	d.wantContainers("", before)
	stopTraffic()

	stopTraffic = d.startTraffic("unchanged")
	if testkit.Full() {
		d.replaceNewer()
	}
	d.approve(waiting, page)
	d.pushToBeta("last")
	d.wantMetric(`slipway_promotions_total{environment="prod",outcome="succeeded",tenant="default"} 1`)
	stopTraffic()
}

// replaceNewer ends the deployments that the snapshot lacks, with a new release and with the snapshot's.
func (d *platform) replaceNewer() {
	d.t.Helper()
	d.deploy("stateless", "three", "")
	d.f.must("service", "restart", "beta", "--service", "stateful", "--wait")
	for name, want := range map[string]string{"stateless": "three", "stateful": "one"} {
		d.f.eventually(name+" has one container", func() bool { return len(d.containers("beta/"+name)) == 1 })
		if got := d.page("beta", name); got != want {
			d.t.Errorf("%s serves %q, want %q", name, got, want)
		}
	}
	if got := servedAt(d.t, d.serviceURL("beta", "stateful")+"/data/starts"); got != "one\ntwo\none" {
		d.t.Errorf("the volume was used by %q", got)
	}
	if warnings := d.f.must("cluster", "status").stdout; strings.Contains(warnings, "snapshot") || strings.Contains(warnings, "wrapping key") {
		d.t.Errorf("warnings remain:\n%s", warnings)
	}
}

// upgrade replaces the coordinators one at a time, and then the agent.
func (d *platform) upgrade() {
	d.t.Helper()
	d.c.bin = d.f.bin
	for _, s := range d.c.seats {
		if code := s.end(syscall.SIGTERM); code != 0 {
			d.t.Fatalf("coordinator %s exited with %d", s.Node, code)
		}
		s.start()
		s.ready()
		d.c.agreed(d.c.seats, len(d.c.seats), len(d.c.seats))
	}
	d.f.must("agent", "upgrade", "--wait")
	if got := d.f.named("h1").Version; got == oldVersion {
		d.t.Errorf("the agent still has version %s", got)
	}
}

// loseCoordinators destroys all data directories, and the bucket's marker as the runbook says.
func (d *platform) loseCoordinators() {
	d.t.Helper()
	for _, s := range d.c.seats {
		s.end(syscall.SIGKILL)
		if err := os.RemoveAll(s.dir); err != nil {
			d.t.Fatal(err)
		}
	}
	if err := d.f.store().Delete(d.t.Context(), d.f.cluster+"/cluster.json"); err != nil {
		d.t.Fatal(err)
	}
}

// restore creates the cluster again and restores the snapshot, without the key file.
func (d *platform) restore(snapshot string) {
	d.t.Helper()
	for _, s := range d.c.seats {
		s.start()
	}
	for _, s := range d.c.seats {
		s.ready()
	}
	d.c.agreed(d.c.seats, len(d.c.seats), len(d.c.seats))
	// An agent that restarts now has no index by which to recognize the empty state as older.
	d.agent.end(syscall.SIGKILL)
	d.agent.start(true)
	empty := d.c.fleet(d.c.seats[0])
	empty.eventually("the agent is connected", func() bool { return empty.named("h1") != nil })
	if r := empty.must("cluster", "snapshot", "restore", snapshot, "--yes"); !strings.Contains(r.stderr, "join tokens have expired") {
		d.t.Errorf("the restore does not mention join tokens: %s", r)
	}
}

// restoreKeys checks that a step waits with a remedy while the key file is missing, and continues once it is back.
func (d *platform) restoreKeys(keys []byte) {
	d.t.Helper()
	d.awaitOutput("restore secrets_key_file from its backup", "cluster", "status")
	d.wantMetric("slipway_secret_keys_missing 1")
	run := d.f.submit(`steps: [{ id: s, executor: process, secrets: [KEY], run: 'test "$KEY" = ` + platformSecret + `' }]`)
	d.awaitOutput("secrets.keys from its backup", "step", "why", run.ID+"/s")
	if err := os.WriteFile(d.keyFile(), keys, 0o600); err != nil {
		d.t.Fatal(err)
	}
	d.f.wait(run.ID).ends(d.t, 0, "s=passed")
	d.wantMetric("slipway_secret_keys_missing 0")
}

func (d *platform) keyFile() string { return filepath.Join(d.c.seats[0].dir, "secrets.keys") }

func (d *platform) wantContainers(service string, want []string) {
	d.t.Helper()
	if got := d.containers(service); !slices.Equal(got, want) {
		d.t.Errorf("the containers changed from %q to %q", want, got)
	}
}
