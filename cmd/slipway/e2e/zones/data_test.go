//go:build e2e

package zones

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/base/testkit"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// dataRound is a planned operation, and a fault during it or "".
type dataRound struct{ operation, fault string }

var dataFaults = []string{"own agent", "other agent", "leader", "bucket", "own disk", "other disk"}

// TestE2EDataSurvives compares a database and a volume with the writes that their client saw acknowledged.
//
//test:suite e2e core chaos
//test:once
//test:long
func TestE2EDataSurvives(t *testing.T) {
	r := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	l := startLedger(t, "continuous", func(h *serviceHost) { h.mountVolumes(t) })
	rounds := []dataRound{{"move", "leader"}, {"upgrade", ""}, {"drain", ""}}
	if testkit.Full() {
		rounds = nil
		for _, fault := range dataFaults {
			rounds = append(rounds, dataRound{"move", fault})
		}
		for i, operation := range r.Perm(len(dataFaults)) {
			rounds = append(rounds, dataRound{[]string{"backup", "drain", "rollback"}[operation%3], dataFaults[i]})
		}
		r.Shuffle(len(rounds), func(i, j int) { rounds[i], rounds[j] = rounds[j], rounds[i] })
		rounds = slices.Insert(rounds, r.IntN(len(rounds)), dataRound{"upgrade", "own agent"}, dataRound{"upgrade", "own disk"}, dataRound{"upgrade", ""})
		rounds = append(rounds, dataRound{"drain", ""})
	}
	for _, round := range rounds {
		l.play(t, round, r)
	}
	if version := l.sql(t, "SHOW server_version"); !strings.HasPrefix(version, "18.") {
		t.Fatalf("after the upgrade, the version is %s", version)
	}
	l.dropTable(t)
	l.destroyHost(t)
}

const volumeSpace = 4 << 30

// mountVolumes puts the host's volumes on a file system of their own. Unless its data
// directory is a mount point, the engine makes it one at each start, which hides that file system.
func (h *serviceHost) mountVolumes(t *testing.T) {
	h.engine.signal(t, syscall.SIGTERM)
	h.engine.ended(t)
	run(t, "mount", "--bind", h.engineDir+"/data", h.engineDir+"/data")
	h.sizeVolumes(t, 0)
	h.engine.start(t)
	h.awaitEngine(t)
}

func (h *serviceHost) sizeVolumes(t *testing.T, flags uintptr) {
	if err := syscall.Mount("volumes", h.engineDir+"/data/volumes", "tmpfs", flags, fmt.Sprint("size=", volumeSpace)); err != nil {
		t.Fatal(err)
	}
}

func (h *serviceHost) fillDisk(t *testing.T) (free func()) {
	dir := h.engineDir + "/data/volumes"
	until(t, "the disk is full", func() bool {
		var st syscall.Statfs_t
		_ = syscall.Statfs(dir, &st)
		return syscall.Mount("", dir, "", syscall.MS_REMOUNT, fmt.Sprint("nr_blocks=", st.Blocks-st.Bfree+1)) == nil
	})
	return func() { h.sizeVolumes(t, syscall.MS_REMOUNT) }
}

func (l *ledger) play(t *testing.T, round dataRound, r *rand.Rand) {
	l.settle(t)
	own, other := l.hostsOf(t, "web--db")
	l.whileWriting(t, func() {
		var operation errgroup.Group
		operation.Go(func() error { return l.operate(round.operation, own, other) })
		if round.operation == "upgrade" && round.fault != "" {
			// The comparison and the rehearsal start three servers first, which is most of the deployment.
			converting := func(s *pb.Service) bool { return s.GetHealthy() == 0 || l.upgraded(t) }
			l.awaitServiceWithin(t, commandTimeout, "web--db", "is being converted", converting)
		}
		if round.fault != "" {
			pass(time.Duration(r.IntN(4000)) * time.Millisecond)
			end := l.inject(t, round.fault, own, other)
			pass(time.Duration(times(1, 6)) * time.Second)
			end()
		}
		err := operation.Wait()
		t.Logf("%s %v: %v", time.Now().Format(time.TimeOnly), round, err)
		if err != nil && round.fault == "" {
			t.FailNow()
		}
		l.must(t, "agent", "resume", own.host.name)
		l.settle(t)
		now, _ := l.hostsOf(t, "web--db")
		moves := round.operation == "move" || round.operation == "drain"
		if err == nil && moves && now != other {
			t.Fatalf("the %s succeeded, and the database is still on %s", round.operation, own.host.name)
		}
	})
	l.nothingIsLost(t)
}

func (l *ledger) upgraded(t *testing.T) bool {
	list, _ := l.backups.ListBackups(t.Context(), &pb.ListBackupsRequest{AllKinds: true})
	return slices.ContainsFunc(list.GetBackups(), func(b *pb.Backup) bool { return b.GetKind() == "upgrade" && b.GetState() == "succeeded" })
}

func (l *ledger) operate(operation string, own, other *serviceHost) error {
	switch operation {
	case "backup":
		return cmp.Or(l.command("volume", "backup", ledgerFiles), l.command("volume", "backup", ledgerRows))
	case "move":
		return l.command("service", "move", "beta", "--service", "web", "--to", other.host.name)
	case "drain":
		return l.command("agent", "drain", own.host.name, "--move-data", "--wait")
	case "rollback":
		return cmp.Or(l.deploy(), l.command("rollback", "beta", "--service", "web", "--yes", "--wait"))
	}
	l.image = postgres18Image
	return l.deploy()
}

func (l *ledger) inject(t *testing.T, fault string, own, other *serviceHost) (end func()) {
	switch fault {
	case "own disk":
		return own.fillDisk(t)
	case "other disk":
		return other.fillDisk(t)
	}
	leader, _ := l.leads(t)
	victim := map[string]*proc{"own agent": own.proc, "other agent": other.proc, "leader": leader.proc, "bucket": l.store}[fault]
	victim.Kill()
	return func() {
		victim.start(t)
		victim.ready(t, &struct{}{})
	}
}

func (l *ledger) dropTable(t *testing.T) {
	l.awaitArchive(t)
	until(t, "a write is acknowledged", l.writeOne)
	point := time.Now()
	kept := len(l.writes)
	until(t, "a later write is acknowledged", l.writeOne)
	l.sql(t, "DROP TABLE ledger")
	l.do(t, "", "volume", "restore", ledgerRows, "--yes", "--at", point.Format(time.RFC3339Nano))
	l.compareRows(t, point, point)
	for n := kept; n < len(l.writes); n++ {
		l.writes[n].undone = true
	}
}

// destroyHost needs both volumes on one host. It does not wait until the cluster has noticed the loss.
func (l *ledger) destroyHost(t *testing.T) {
	lost, _ := l.hostsOf(t, "web--db")
	var files *pb.Backup
	var archived time.Time
	l.whileWriting(t, func() {
		files = decode(t, l.hostingFleet, &pb.Backup{}, "volume", "backup", ledgerFiles)
		archived = time.Now()
		l.awaitArchive(t)
		lost.powerOff(t)
	})
	l.do(t, "", "volume", "restore", ledgerRows, "--yes")
	l.do(t, "", "volume", "restore", ledgerFiles, "--yes")
	l.compareRows(t, archived, time.Now())
	l.compareFiles(t, files.GetStartedAt().AsTime(), files.GetFinishedAt().AsTime())
	l.shell(t, "web--db", "pg_amcheck --install-missing --heapallindexed")
	if !testkit.Full() {
		return
	}

	// The host returns after all, with the writes that the backups lack.
	lost.engine.start(t)
	lost.awaitEngine(t)
	lost.start(t)
	for _, volume := range []string{ledgerRows, ledgerFiles} {
		until(t, "the retained copy returns", func() bool { return l.command("volume", "undo", volume, "--yes") == nil })
	}
	l.settle(t)
	l.nothingIsLost(t)
}

// TestE2EDataAfterClusterRecovery restores a snapshot that knows neither a move, nor a database, nor its backup.
//
//test:suite chaos
//test:once
func TestE2EDataAfterClusterRecovery(t *testing.T) {
	l := startLedger(t, "continuous", nil)
	l.awaitArchive(t)
	l.must(t, "cluster", "snapshot", "save", l.home+"/snapshot")
	l.play(t, dataRound{operation: "move"}, nil)
	deployLater := func() {
		l.do(t, `{ service: later, deploy: { command: [sleep, "9999"], health: { healthy_after: 0 }, stop: { signal: SIGKILL },
			temporary: /var/lib/postgresql },
			resources: { db: { type: postgres, image: "`+postgresImage+`" } } }`, "deploy", "beta", "-f", "-", "--image", postgresImage, "--wait")
	}
	query := func(sql string) string {
		return l.shell(t, "later", `until pg_isready -qh db; do sleep 1; done; psql "$DB_URL" -qAtc '`+sql+`'`)
	}
	deployLater()
	query("CREATE TABLE orders AS SELECT 1")
	l.do(t, "", "volume", "backup", "beta/later--db/data")
	query("INSERT INTO orders VALUES (2)")
	l.awaitArchive(t)

	l.replaceCoordinators(t)
	l.must(t, "cluster", "snapshot", "restore", l.home+"/snapshot", "--yes")
	l.env = append(l.env, "SLIPWAY_TOKEN="+l.token)
	deployLater()
	if rows := query("SELECT count(*) FROM orders"); rows != "2" {
		t.Errorf("the database that the snapshot lacks has %s rows, want 2", rows)
	}
	l.do(t, "", "volume", "restore", "beta/later--db/data", "--yes")
	if rows := query("SELECT count(*) FROM orders"); rows != "1" {
		t.Errorf("the backup that the snapshot lacks has %s rows, want 1", rows)
	}
	for _, service := range []string{"web--db", "web"} {
		l.do(t, "", "service", "restart", "beta", "--service", service, "--wait")
	}
	l.settle(t)
	l.nothingIsLost(t)
	l.dropTable(t)
}

// replaceCoordinators founds a new cluster that has only the old one's secret and key file. Commands get its token.
func (l *ledger) replaceCoordinators(t *testing.T) {
	for _, c := range l.coordinators {
		c.Kill()
		run(t, "find", l.home+"/"+c.host.name, "-mindepth", "1", "!", "-name", "secrets.keys", "-delete")
	}
	run(t, "find", l.home+"/s3", "-name", "cluster.json", "-type", "f", "-delete")
	for _, c := range l.coordinators {
		c.start(t)
	}
	for _, c := range l.coordinators {
		c.ready(t, c)
	}
	token, err := os.ReadFile(l.coordinators[0].TokenFile)
	if err != nil {
		t.Fatal(err)
	}
	l.env = append(l.env, "SLIPWAY_TOKEN="+strings.TrimSpace(string(token)))
}
