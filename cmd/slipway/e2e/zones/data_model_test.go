//go:build e2e

package zones

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

var modelRounds = flag.Int("datamodel.rounds", 1, "how often the full form of TestE2EDataModel plays each operation")

// dataModel is a database with a careless administrator, and the record of its contents over time.
type dataModel struct {
	*ledger
	t      *testing.T
	random *rand.Rand
	number int
	// periods are the times in which nothing changed. The last one is still open.
	periods []period
	// dumps has the contents of each manual backup.
	dumps map[string][]string
}

type period struct {
	from, until time.Time
	contents    []string
}

// TestE2EDataModel compares the whole server with the record after each copy. An operation may refuse, but then works after the remedy.
//
//test:suite e2e chaos
//test:once
//test:long
func TestE2EDataModel(t *testing.T) {
	m := &dataModel{ledger: startLedgerIn(t, "continuous", nil, "a"), t: t, dumps: map[string][]string{}}
	m.random = rand.New(rand.NewPCG(testkit.Seed(t), 0))
	m.awaitArchive(t)
	m.act(adminActions["rows"])

	operations := []func(){m.dropDuringStall, m.dump, m.upgrade, m.restoreRandomTime}
	if testkit.Full() {
		operations = append(operations, m.breakSettings, m.raiseSetting, m.useTablespace, m.rotate, m.rollBack, m.redeploy, m.restoreRemoved, m.undoRestore)
		operations = slices.Repeat(operations, *modelRounds)
		m.random.Shuffle(len(operations), func(i, j int) { operations[i], operations[j] = operations[j], operations[i] })
		operations = append(operations, m.restoreRandomTime, m.restoreRandomTime, m.restoreRandomTime)
	}
	names := slices.Sorted(maps.Keys(adminActions))
	for _, operation := range operations {
		for range 2 {
			name := names[m.random.IntN(len(names))]
			t.Log("action:", name)
			m.act(adminActions[name])
		}
		operation()
	}
	for _, b := range m.listed() {
		if b.GetVerifyError() != "" {
			t.Errorf("the trial restore of backup %s has failed: %s", b.GetId(), b.GetVerifyError())
		}
		if b.GetKind() == "manual" && b.GetState() == "succeeded" {
			m.restore(m.dumps[b.GetId()], "--backup", b.GetId())
		}
	}
}

func (m *dataModel) inside(script string) string {
	m.t.Helper()
	return m.shell(m.t, "web--db", `export PGPASSWORD=$POSTGRES_PASSWORD PGCLIENTENCODING=UTF8
		export PGOPTIONS='-c default_transaction_read_only=off -c client_min_messages=error'
		q() { psql -XqAtw -v ON_ERROR_STOP=1 "$@"; }
	`+script)
}

func (m *dataModel) contents() []string { return m.periods[len(m.periods)-1].contents }

// change ends the open period, and begins another after the work.
func (m *dataModel) change(work func()) {
	m.t.Helper()
	if len(m.periods) > 0 {
		m.periods[len(m.periods)-1].until = time.Now()
	}
	work()
	contents := slices.Sorted(strings.SplitSeq(m.inside(contentsScript), "\n"))
	m.periods = append(m.periods, period{from: time.Now(), contents: contents})
}

func (m *dataModel) act(script string) {
	m.t.Helper()
	m.number++
	m.change(func() { m.inside("q <<'END'\n" + strings.ReplaceAll(script, "@", strconv.Itoa(m.number)) + "\nEND") })
}

// expect compares the contents. Only unlogged tables and prepared transactions may differ, if the warning says so.
func (m *dataModel) expect(what string, want []string, warning string) {
	m.t.Helper()
	excused := func(line string) bool {
		kind, _, _ := strings.Cut(line, "|")
		return (kind == "unlogged" || kind == "prepared") && strings.Contains(warning, kind+" t")
	}
	only := func(these, others []string) []string {
		return slices.DeleteFunc(slices.Clone(these), func(line string) bool { return excused(line) || slices.Contains(others, line) })
	}
	lost := only(want, m.contents())
	added := only(m.contents(), want)
	if len(lost)+len(added) > 0 {
		m.t.Fatalf("after %s, the server lacks %q, and should not have %q", what, lost, added)
	}
	m.t.Logf("%s %s: %d lines are equal. %s", time.Now().Format(time.TimeOnly), what, len(want), warning)
}

// keeps runs an operation that must leave the contents as they are, whether it fails or not.
func (m *dataModel) keeps(what string, operation func() error) (err error) {
	m.t.Helper()
	want := m.contents()
	m.change(func() { err = operation() })
	m.expect(what, want, "")
	return err
}

var remedies = regexp.MustCompile(`ALLOW_CONNECTIONS true|commit or drop each of them`)

// insist applies the remedy if an operation refuses.
func (m *dataModel) insist(what string, operation func() error) {
	m.t.Helper()
	err := m.keeps(what, operation)
	if err != nil && remedies.MatchString(err.Error()) {
		m.act(repairSQL)
		err = m.keeps(what+" after its remedy", operation)
	}
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *dataModel) listed() []*pb.Backup {
	res, err := m.backups.ListBackups(m.t.Context(), &pb.ListBackupsRequest{Environment: "beta", Service: "web--db"})
	if err != nil {
		m.t.Fatal(err)
	}
	return res.GetBackups()
}

func (m *dataModel) runRestore(flags ...string) *pb.Backup {
	m.t.Helper()
	for _, name := range strings.Fields(m.do(m.t, "", "volume", "ls", "beta", "-o", "name")) {
		if strings.Contains(name, "--retained-") { // their number is limited
			_ = m.command("volume", "rm", name, "--yes") // it may be gone already
		}
	}
	return decode(m.t, m.hostingFleet, &pb.Backup{}, append([]string{"volume", "restore", ledgerRows, "--yes"}, flags...)...)
}

func (m *dataModel) restore(want []string, flags ...string) {
	m.t.Helper()
	var restore *pb.Backup
	m.change(func() { restore = m.runRestore(flags...) })
	m.expect(fmt.Sprint("a restore with ", flags), want, restore.GetWarning())
	if slices.ContainsFunc(want, func(line string) bool { return strings.HasPrefix(line, "tablespace|space") }) {
		m.act(dropTablespacesSQL)
	}
}

// covered returns the present time and contents, once the bucket has them.
func (m *dataModel) covered() (at string, contents []string) {
	m.awaitArchive(m.t)
	at = time.Now().Format(time.RFC3339Nano)
	m.awaitArchive(m.t)
	return at, m.contents()
}

func (m *dataModel) restoreRandomTime() {
	m.awaitArchive(m.t)
	var choices []period
	for _, b := range m.listed() {
		for _, p := range m.periods {
			p.from = slices.MaxFunc([]time.Time{p.from, b.GetCoversFrom().AsTime()}, time.Time.Compare)
			p.until = slices.MinFunc([]time.Time{cmp.Or(p.until, time.Now()), b.GetCoversUntil().AsTime()}, time.Time.Compare)
			if p.until.After(p.from) {
				choices = append(choices, p)
			}
		}
	}
	p := choices[m.random.IntN(len(choices))]
	at := p.from.Add(time.Duration(m.random.Int64N(int64(p.until.Sub(p.from)))))
	m.restore(p.contents, "--at", at.Format(time.RFC3339Nano))
}

// stalled does the work while the quota stops all uploads.
func (m *dataModel) stalled(work func()) {
	m.must(m.t, "tenant", "quota", "default", "--backups", "1Mi")
	pass(3 * time.Second) // the agent's next order has the quota
	work()
	m.must(m.t, "tenant", "quota", "default", "--backups", "0")
}

func (m *dataModel) dropDuringStall() {
	m.awaitArchive(m.t)
	var at time.Time
	var want []string
	m.stalled(func() {
		m.act(adminActions["database"])
		at = time.Now()
		want = m.contents()
		m.act(adminActions["dropped database"])
	})
	m.awaitArchive(m.t)
	m.restore(want, "--at", at.Format(time.RFC3339Nano))
}

func (m *dataModel) dump() {
	var id string
	m.insist("a dump", func() (err error) {
		id, err = m.try("", "volume", "backup", ledgerRows, "-o", "name")
		return err
	})
	m.dumps[strings.TrimSpace(id)] = m.contents()
}

func (m *dataModel) runs18() bool {
	return strings.HasPrefix(m.inside("q -c 'SHOW server_version'"), "18.")
}

// keepImage lets the next deployment keep the image to which a restore or an undo has returned the database.
func (m *dataModel) keepImage() {
	m.image = postgresImage
	if m.runs18() {
		m.image = postgres18Image
	}
}

// upgrade may be undone afterwards, which leaves backups of a newer version.
func (m *dataModel) upgrade() {
	if m.runs18() {
		return
	}
	m.image = postgres18Image
	m.insist("an upgrade", m.deploy)
	if !m.runs18() {
		m.t.Fatal("the upgrade has left the version as it was")
	}
	if !testkit.Full() || m.random.IntN(3) == 0 {
		return
	}
	want := m.contents()
	m.act(adminActions["rows"])
	m.dump()
	m.change(func() { m.do(m.t, "", "volume", "undo", ledgerRows, "--yes") })
	m.expect("the undo of an upgrade", want, "")
}

func (m *dataModel) breakSettings() {
	m.awaitArchive(m.t)
	b := breakages[m.random.IntN(len(breakages))]
	m.inside(fmt.Sprintf("echo '%s' >>$PGDATA/%s", b.line, b.file))
	m.dump()
	at, want := m.covered()
	m.restore(want, "--at", at)
	m.inside(fmt.Sprintf("grep -qx '%s' $PGDATA/%s.rejected", b.line, b.file))
}

func (m *dataModel) raiseSetting() {
	m.awaitArchive(m.t)
	m.act("ALTER SYSTEM SET max_prepared_transactions = 1@;")
	value := fmt.Sprint("1", m.number)
	m.insist("a restart", func() error {
		return m.command("service", "restart", "beta", "--service", "web--db", "--yes", "--wait")
	})
	m.act("BEGIN; INSERT INTO ledger VALUES (@); PREPARE TRANSACTION 'order @';")
	_, want := m.covered()
	m.restore(want)
	got := m.inside("q -c 'SHOW max_prepared_transactions'")
	if got != value {
		m.t.Errorf("after the restore, the setting is %s, want %s", got, value)
	}
}

func (m *dataModel) useTablespace() {
	m.awaitArchive(m.t)
	m.act(tablespaceSQL)
	m.dump()
	at, want := m.covered()
	m.restore(want, "--at", at)
}

func (m *dataModel) rotate() {
	m.act(adminActions["passwords"])
	m.insist("a rotation", func() error {
		return m.command("service", "rotate-password", "beta", "db", "--service", "web", "--yes", "--wait")
	})
	m.shell(m.t, "web", `psql "$DB_URL" -wc ''`)
}

func (m *dataModel) rollBack() {
	m.keepImage()
	m.insist("a rollback", func() error { return m.operate("rollback", nil, nil) })
}

func (m *dataModel) removeService() {
	m.do(m.t, "", "service", "rm", "beta", "--service", "web", "--yes", "--wait")
	if m.command("service", "show", "beta", "--service", "web--db") == nil {
		m.t.Fatal("`service rm --wait` has returned before the database was removed")
	}
}

// redeploy always asks for version 18, which can be an upgrade of a volume that nothing mounts.
func (m *dataModel) redeploy() {
	m.act(repairSQL)
	m.image = postgres18Image
	m.insist("a removal and a deployment", func() error {
		m.removeService()
		return m.deploy()
	})
}

// restoreRemoved backs up the volume of a removed service, deletes it, and restores it before the next deployment.
func (m *dataModel) restoreRemoved() {
	m.keepImage()
	m.insist("a restore without a deployment", func() error {
		m.removeService()
		m.dumps[m.do(m.t, "", "volume", "backup", ledgerRows, "-o", "name")] = m.contents()
		m.do(m.t, "", "volume", "rm", ledgerRows, "--yes")
		until(m.t, "the volume is deleted", func() bool { return !strings.Contains(m.do(m.t, "", "volume", "ls", "beta"), ledgerRows) })
		m.runRestore()
		return m.deploy()
	})
}

// undoRestore discards a restore, and needs the latest data before its next base backup.
func (m *dataModel) undoRestore() {
	wrong, earlier := m.covered()
	m.act(adminActions["rows"])
	_, want := m.covered()
	m.restore(earlier, "--at", wrong)
	m.awaitArchive(m.t)
	m.stalled(func() {
		m.change(func() { m.do(m.t, "", "volume", "undo", ledgerRows, "--yes") })
		m.expect("an undo", want, "")
		m.restore(want)
	})
}
