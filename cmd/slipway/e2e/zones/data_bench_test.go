//go:build e2e && bench

package zones

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

var (
	dataMiB    = flag.Int("data.mib", 100, "the size of the database in TestE2EDataUnderPgbench")
	dataRounds = flag.Int("data.rounds", 3, "how often it measures each interruption")
	dataPairs  = flag.Int("data.pairs", 7, "how often it measures the throughput with and without a backup")
)

// TestE2EDataUnderPgbench is `make bench-data`. pgbench runs in the service's container, with four clients and no rate limit.
//
//test:suite scale
func TestE2EDataUnderPgbench(t *testing.T) {
	l := startLedger(t, "none", nil)
	l.shell(t, "web--db", fmt.Sprint("pgbench -qi -I dtGvp -s ", (*dataMiB+7)/15))
	fmt.Println("database:", l.sql(t, "SELECT pg_size_pretty(pg_database_size('postgres'))"))

	own, _ := l.hostsOf(t, "web--db")
	idle := residentMiB(t, own, "VmRSS")
	// The order alternates, so that a drift of the machine or the database favors neither. The last run has a backup.
	rates := map[string][]float64{}
	var ratios []float64
	for round := range *dataPairs {
		order := []string{"none", "continuous"}
		if (*dataPairs-round)%2 == 0 {
			slices.Reverse(order)
		}
		for _, backup := range order {
			rates[backup] = append(rates[backup], l.throughput(t, backup))
		}
		ratios = append(ratios, rates["continuous"][round]/rates["none"][round])
	}
	fmt.Printf("transactions a second: %.0f with continuous backup, %.0f without: %.2fx\n", rates["continuous"], rates["none"], median(ratios))
	fmt.Printf("agent: %.0f MiB before, at most %.0f MiB with it\n", idle, residentMiB(t, own, "VmHWM"))

	l.shell(t, "web", `(while :; do pgbench -n -c 4 -T 9999 "$DB_URL" || sleep 0.05; done) >/dev/null 2>&1 </dev/null &`)
	var restarts, moves []float64
	for range *dataRounds {
		restarts = append(restarts, l.interruption(t, "service", "restart", "beta", "--service", "web--db", "--wait"))
		moves = append(moves, l.interruption(t, "service", "move", "beta", "--service", "web--db"))
	}
	fmt.Printf("seconds without a write: %.1f in a move, %.1f in a restart: %.2fx\n", moves, restarts, median(moves)/median(restarts))

	l.awaitArchive(t)
	pass(3 * time.Second)
	lost, _ := l.hostsOf(t, "web--db")
	destroyed := time.Now()
	lost.powerOff(t)
	l.do(t, "", "volume", "restore", ledgerRows, "--yes")
	fmt.Printf("seconds of writes lost with the host: %.1f\n",
		number(t, l.sql(t, fmt.Sprintf("SELECT extract(epoch FROM %s - max(mtime)) FROM pgbench_history WHERE mtime < %[1]s", timestamp(destroyed)))))
	if l.sql(t, "SELECT (SELECT sum(abalance) FROM pgbench_accounts) = (SELECT sum(delta) FROM pgbench_history)") != "t" {
		t.Error("the balances differ from the history")
	}
}

// throughput measures once no base backup or trial restore runs.
func (l *ledger) throughput(t *testing.T, backup string) float64 {
	if l.backup != backup {
		l.backup = backup
		if err := l.deploy(); err != nil {
			t.Fatal(err)
		}
	}
	if backup == "none" {
		until(t, "the archive is closed", func() bool { return l.sql(t, "SELECT count(*) FROM pg_replication_slots") == "0" })
	} else {
		l.awaitArchive(t)
	}
	l.awaitService(t, "web", "has verified backups", func(s *pb.Service) bool {
		return !slices.ContainsFunc(s.GetData().GetBackups(), func(b *pb.BackupSchedule) bool { return b.GetLastVerified() == nil })
	})
	l.sql(t, "CHECKPOINT")
	return number(t, l.shell(t, "web", `pgbench -n -c 4 -T 10 "$DB_URL" | awk '$1 == "tps" { print $3 }'`))
}

// interruption returns the longest time between two transactions around a command.
func (l *ledger) interruption(t *testing.T, args ...string) float64 {
	since := time.Now()
	pass(3 * time.Second)
	l.do(t, "", args...)
	resumed := "SELECT max(mtime) > " + timestamp(time.Now()) + " FROM pgbench_history"
	until(t, "pgbench continues", func() bool { return l.sql(t, resumed) == "t" })
	return number(t, l.sql(t, `SELECT extract(epoch FROM max(gap)) FROM
		(SELECT mtime - lag(mtime) OVER (ORDER BY mtime) AS gap FROM pgbench_history WHERE mtime > `+timestamp(since)+") gaps"))
}

func timestamp(at time.Time) string { return "'" + at.Format(time.RFC3339Nano) + "'::timestamptz" }

func number(t *testing.T, text string) float64 {
	t.Helper()
	n, err := strconv.ParseFloat(text, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func residentMiB(t *testing.T, h *serviceHost, field string) float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", h.PID()))
	if err != nil {
		t.Fatal(err)
	}
	return number(t, regexp.MustCompile(field + `:\s*(\d+)`).FindStringSubmatch(string(status))[1]) / 1024
}
