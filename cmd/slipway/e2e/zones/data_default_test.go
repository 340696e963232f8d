//go:build e2e

package zones

import (
	"os/exec"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// TestE2EDataOutlivesItsHostByDefault uses the shortest file that has PostgreSQL, and asks for no backup.
//
//test:once
func TestE2EDataOutlivesItsHostByDefault(t *testing.T) {
	const shortest = "{ service: web, deploy: {}, resources: { db: postgres } }"
	l := &ledger{hostingFleet: startEngines(t, "plain", postgresImage)}
	needs.Image(t, redisImage) // any image that keeps running can be the application
	for _, h := range l.hosts {
		h.awaitEngine(t)
		// The hosts cannot reach Docker Hub, so they get the default image beforehand.
		const load = `docker save "$1" "$2" | docker -H "$0" load; docker -H "$0" tag "$1" postgres:17`
		if out, err := exec.Command("sh", "-ec", load, h.socket(), postgresImage, redisImage).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	l.bin = failpointBinary(t)
	l.env = append(l.env, "SLIPWAY_TEST_FIRST_BACKUP=1h")
	l.raftMultiplier = 3
	l.foundCoordinators(t, "p", "membership: { stabilise: 1s, dead_after: 10m }\nagents: { heartbeat: 1s, suspect_after: 8s, lost_after: 30s }\n")
	l.must(t, "env", "create", "beta", "--tier", "development")
	l.startAgents(t, "--set", "warm_networks=0")
	l.do(t, shortest, "deploy", "beta", "-f", "-", "--image", redisImage, "--wait")

	l.sql(t, "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id")
	for _, c := range l.coordinators { // the first backup falls due
		c.Kill()
		c.env = append(slices.Clone(c.env), "SLIPWAY_TEST_FIRST_BACKUP=0s")
		c.start(t)
		c.ready(t, c)
	}
	l.awaitServiceWithin(t, commandTimeout, "web", "has a backup", func(s *pb.Service) bool {
		return slices.ContainsFunc(s.GetData().GetBackups(), func(b *pb.BackupSchedule) bool { return b.GetLastGood() != nil })
	})

	lost, _ := l.hostsOf(t, "web--db")
	lost.powerOff(t)
	l.do(t, "", "volume", "restore", ledgerRows, "--yes")
	if rows := l.sql(t, "SELECT count(*), sum(id) FROM orders"); rows != "1000|500500" {
		t.Errorf("the restored table has %s", rows)
	}
}
