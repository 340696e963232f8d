//go:build e2e

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
)

// The first coordinator starts with an empty data directory, as when its volume is not mounted. It must not
// become another cluster. With its volume back, the cluster has one ID and every write.
//
//test:once
func TestE2EEmptiedDataDirectory(t *testing.T) {
	t.Parallel()
	for configuration, refusal := range map[string]string{
		"with cluster_id":         "cluster_id and run",
		"of an earlier installer": "was installed with",
		"by hand":                 "the bucket records",
	} {
		t.Run(configuration, func(t *testing.T) {
			c := newCouncil(t)
			secret := filepath.Join(c.home, "c0", "cluster.secret")
			first := c.add("z1", 1, secret)
			first.ready()
			cluster := c.clusterOf(first)
			switch configuration {
			case "with cluster_id":
				copyWithHeader(t, first.config, first.config, "cluster_id: "+cluster+"\n")
			case "of an earlier installer":
				copyWithHeader(t, first.config, first.config, "# Written by `slipway coordinator install`. docs/reference/configuration.md describes every key.\n")
			}
			copyWithHeader(t, secret, filepath.Join(c.home, "secret"), "")
			others := []*seat{c.add("z2", 0), c.add("z3", 0)}
			for _, s := range others {
				s.ready()
			}
			c.agreed(c.seats, 3, 3)
			c.must(first.URL, "tenant", "create", "before")

			first.end(syscall.SIGKILL)
			volume := first.dir + ".unmounted"
			first.TokenFile = others[0].TokenFile
			err := os.Rename(first.dir, volume)
			if err != nil {
				t.Fatal(err)
			}
			first.start()
			err = first.proc.Ready(patience, new(seat))
			if err == nil {
				t.Fatal("the coordinator is ready without its data")
			}
			if log := launch.Tail(first.dir+".log", 4000); !strings.Contains(log, refusal) {
				t.Fatalf("the log lacks %q: %s", refusal, log)
			}
			c.agreed(others, 3, 2)
			c.must(others[0].URL, "tenant", "create", "during")

			err = os.Rename(volume, first.dir) // fails if the refused start has created the directory
			if err != nil {
				t.Fatal(err)
			}
			first.start()
			first.ready()
			c.agreed(c.seats, 3, 3)
			for _, s := range c.seats {
				if got := c.clusterOf(s); got != cluster {
					t.Errorf("%s is of cluster %s, want %s", s.dir, got, cluster)
				}
				tenants := c.must(s.URL, "tenant", "ls")
				if !strings.Contains(tenants, "before") || !strings.Contains(tenants, "during") {
					t.Errorf("%s has lost a write: %s", s.dir, tenants)
				}
			}
		})
	}
}

// Two clusters share a bucket, and have no cluster_id. A coordinator does not serve the other's disk.
func TestE2EDiskOfAnotherCluster(t *testing.T) {
	t.Parallel()
	own := newCouncil(t)
	other := councilOn(t, own.store)
	for _, c := range []*council{own, other} {
		c.add("z1", 1, filepath.Join(c.home, "c0", "cluster.secret")).ready()
	}
	s, foreign := own.seats[0], other.seats[0]
	cluster := own.clusterOf(s)
	s.end(syscall.SIGTERM)
	foreign.end(syscall.SIGTERM)
	move := func(from, to string) {
		t.Helper()
		err := os.Rename(from, to)
		if err != nil {
			t.Fatal(err)
		}
	}

	move(s.dir, s.dir+".unmounted")
	move(foreign.dir, s.dir)
	s.start()
	if s.proc.Ready(patience, new(seat)) == nil {
		t.Fatal("the coordinator serves another cluster's disk")
	}
	if log := launch.Tail(s.dir+".log", 4000); !strings.Contains(log, "the bucket also has cluster "+cluster) {
		t.Fatalf("the log lacks the cause: %s", log)
	}

	move(s.dir, foreign.dir)
	move(s.dir+".unmounted", s.dir)
	for _, returned := range []*seat{s, foreign} {
		returned.start()
		returned.ready()
	}
	if got := own.clusterOf(s); got != cluster {
		t.Errorf("the coordinator is of cluster %s, want %s", got, cluster)
	}
}

// Two clusters share a bucket. The second one cannot replace the first one's backup.
func TestE2EBackupBelongsToItsCluster(t *testing.T) {
	t.Parallel()
	own := newCouncil(t)
	other := councilOn(t, own.store)
	for _, c := range []*council{own, other} {
		c.add("z1", 1, filepath.Join(c.home, "generated.secret")).ready()
	}
	backup := filepath.Join(own.home, "backup")
	save := []string{"cluster", "snapshot", "save", backup}
	own.must(own.seats[0].URL, save...)
	out, code := other.slipway(other.seats[0].URL, save...)
	if code == 0 || !strings.Contains(out, "snapshot of cluster "+own.clusterOf(own.seats[0])) {
		t.Errorf("saving over another cluster's backup: exit code %d, %s", code, out)
	}
	own.must(own.seats[0].URL, "cluster", "snapshot", "restore", backup, "--yes")
	own.must(own.seats[0].URL, save...)
}

func (c *council) clusterOf(s *seat) string {
	c.t.Helper()
	var status struct{ Cluster string }
	err := json.Unmarshal([]byte(c.must(s.URL, "cluster", "status", "-o", "json")), &status)
	if err != nil || status.Cluster == "" {
		c.t.Fatalf("the status has no cluster ID: %v", err)
	}
	return status.Cluster
}

func copyWithHeader(t *testing.T, from, to, header string) {
	t.Helper()
	text, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	err = os.WriteFile(to, append([]byte(header), text...), 0o600)
	if err != nil {
		t.Fatal(err)
	}
}
