//go:build e2e && soak

package zones

import (
	"context"
	"debug/buildinfo"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/soakcheck"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

var (
	soakDuration = flag.Duration("soak.duration", 30*time.Minute, "how long to push and inject faults")
	soakLogs     = flag.String("soak.logs", "", "directory that receives the daemons' logs")
)

// Retention and the Raft log are small, so that they reach their limits in the first third.
const soakSettings = `membership: { stabilise: 1s, dead_after: 10m }
agents: { heartbeat: 1s, suspect_after: 5s, lost_after: 20s, checkpoint: 2s }
retention: { max_runs: 5, max_audit: 100, max_events: 100 }
raft_snapshot_entries: 128
debug_listen: 0.0.0.0:7073
public_url: http://` + webhookAddr + "\n"

const (
	busyboxImage = "slipway-test/busybox:latest"
	// recoveryLimit is how long the fleet may take to recover from a fault, or to finish its work at the end.
	recoveryLimit = 3 * time.Minute
)

// soak is the state of TestE2ESoak. One goroutine injects the faults, and pushes whenever it waits.
type soak struct {
	*hostingFleet
	t       *testing.T
	begun   time.Time
	record  soakcheck.Record
	project *soakProject
	traffic *soakTraffic
	history soakHistory
	samples map[soakcheck.Series][]soakcheck.Sample
	backups map[string]soakcheck.Backup
	halfway sync.Once
	logRead map[string]int // how much of each log hasLed has read
	led     map[int]bool   // by process ID

	hosting    slipwayv1connect.HostingServiceClient
	promotions slipwayv1connect.PromotionServiceClient
	repos      slipwayv1connect.RepoServiceClient
}

// TestE2ESoak is `make soak`. docs/develop/testing.md lists its faults and checks.
//
//test:suite soak
//test:once
func TestE2ESoak(t *testing.T) {
	seed := testkit.Seed(t)
	s := &soak{t: t, begun: time.Now(), samples: map[soakcheck.Series][]soakcheck.Sample{}, backups: map[string]soakcheck.Backup{}}
	s.say("make soak DURATION=%s SEED=%d: starting three coordinators, two agents, S3 and Gitea", *soakDuration, seed)
	s.setUp(seed)

	s.startSchedules()
	s.begun = time.Now()
	s.traffic = s.startSoakTraffic()
	s.project.due = s.begun
	s.injectFaults(rand.New(rand.NewPCG(seed, 1)))
	length := time.Since(s.begun)
	s.saveProfiles("end")
	s.saveSamples()

	s.say("waiting for the last pushes to reach prod")
	s.project.due = time.Time{}
	unfinished := s.settle(s.unfinishedWork)
	s.record.Failures = s.traffic.stop()
	s.finishSchedules()
	s.summarize(seed, length, unfinished, s.settle(s.leftovers))
}

func (s *soak) setUp(seed uint64) {
	t := s.t
	requireShortHistories(t)
	s.hostingFleet = startEngines(t, "host", busyboxImage)
	t.Cleanup(s.saveLogs)
	// The heap profile must have every connection buffer. With complete stacks, its text would grow to 100 MB.
	s.env = []string{"GODEBUG=memprofilerate=32768,profstackdepth=6"}
	s.raftMultiplier = 3 // as documented for hosts with shared CPUs: image builds must not cause elections
	s.foundCoordinators(t, "h", soakSettings)
	s.hosting = client.Service(s.client, slipwayv1connect.NewHostingServiceClient)
	s.promotions = client.Service(s.client, slipwayv1connect.NewPromotionServiceClient)
	s.repos = client.Service(s.client, slipwayv1connect.NewRepoServiceClient)
	for _, h := range s.hosts {
		h.awaitEngine(t)
		run(t, "sh", "-ec", `docker save "$1" | docker -H "$2" load`, "sh", busyboxImage, h.socket())
	}
	// With one slot each, the two workflows of a push keep both hosts busy. Private engines stop and start again often.
	s.startAgents(t, "--set", "slots=1", "--set", "private_engine_idle=45s")
	s.project = s.newProject(rand.New(rand.NewPCG(seed, 2)))
	s.project.pushMain(false)
	s.await("the first release", s.unfinishedWork)
}

// requireShortHistories refuses a binary whose histories would still be filling after the warm-up.
func requireShortHistories(t *testing.T) {
	info, err := buildinfo.ReadFile(os.Getenv("SLIPWAY_BIN"))
	if err != nil {
		t.Fatalf("cannot read SLIPWAY_BIN: %v", err)
	}
	for _, setting := range info.Settings {
		if setting.Key == "-tags" && strings.Contains(setting.Value, "shorthistory") {
			return
		}
	}
	t.Fatal("SLIPWAY_BIN must be built with -tags shorthistory; run make soak")
}

func (s *soak) say(format string, args ...any) {
	fmt.Printf("%s %7s  %s\n", time.Now().Format(time.TimeOnly), time.Since(s.begun).Round(time.Second), fmt.Sprintf(format, args...))
}

// call returns the context of one API call.
func (s *soak) call() context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
	time.AfterFunc(10*time.Second, cancel)
	return ctx
}

// pause lets time pass while the pushes continue.
func (s *soak) pause(d time.Duration) {
	for end, tick := time.Now().Add(d), time.Tick(100*time.Millisecond); time.Now().Before(end); <-tick {
		s.project.pushIfDue()
	}
}

// settle waits until check finds no problem, and returns those that remain at recoveryLimit.
func (s *soak) settle(check func() []string) []string {
	for deadline := time.Now().Add(recoveryLimit); ; s.pause(time.Second) {
		_ = s.collectHistory() // before it is pruned; the next call catches up
		if problems := check(); len(problems) == 0 || time.Now().After(deadline) {
			return problems
		}
	}
}

// await is settle for a condition without which the test cannot continue.
func (s *soak) await(what string, check func() []string) {
	if problems := s.settle(check); len(problems) > 0 {
		s.t.Fatalf("%s did not finish within %s:\n%s", what, recoveryLimit, strings.Join(problems, "\n"))
	}
}

func (s *soak) summarize(seed uint64, length time.Duration, unfinished, leftovers []string) {
	s.completeRecord()
	r := &s.record
	levels, growth := soakcheck.CheckLevels(s.samples, length, "coordinator "+s.coordinators[0].host.zone)
	superseded, attempts, faults := 0, 0, map[string]int{}
	for i := range r.Pushes {
		if r.Superseded(i) {
			superseded++
		}
	}
	for _, run := range r.Runs {
		attempts += len(run.Attempts)
	}
	for _, f := range r.Faults {
		faults[f.Name]++
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\nSoak of %s with seed %d\n", length.Round(time.Second), seed)
	fmt.Fprintf(w, "%d pushes (%d superseded, %d pull requests), %d runs, %d attempts, %d releases, %d deployments\n",
		len(r.Pushes), superseded, s.project.pulls, len(r.Runs), attempts, len(r.Releases), len(r.Deployments))
	fmt.Fprintf(w, "%d runs of the job, %d backups\n", len(r.Schedules.Jobs), len(r.Schedules.Backups))
	fmt.Fprintf(w, "%d requests, of which %d failed\n\n%d faults:\n", s.traffic.sent.Load(), len(r.Failures), len(r.Faults))
	for _, f := range soakFaults {
		fmt.Fprintf(w, "  %s\t%d\n", f.Name, faults[f.Name])
	}
	fmt.Fprint(w, "\nLower quartile of the middle third -> of the last third (trend per hour):")
	for i, l := range levels {
		if i == 0 || l.Name() != levels[i-1].Name() {
			fmt.Fprintf(w, "\n  %s", l.Name())
		}
		if l.Trend.Known {
			fmt.Fprintf(w, "\t%s %d -> %d (%+.0f)", l.Resource.Name, l.Middle, l.Last, l.Trend.Rate)
		} else {
			fmt.Fprintf(w, "\t%s: too few samples", l.Resource.Name)
		}
	}
	fmt.Fprint(w, "\n\n")
	w.Flush()
	for _, check := range []struct {
		name       string
		violations []string
	}{
		{"all work finishes", unfinished},
		{"each push has one run of each workflow, and its final status", r.CheckRuns()},
		{"a step's code starts once in an attempt", r.CheckExecutions()},
		{"each passed build has one release", r.CheckReleases()},
		{"each release is deployed at most once, and prod ends at the last", r.CheckDeployments()},
		{"requests fail only during faults that may break them", r.CheckRequests()},
		{"each tick starts the job at most once, and the schedule continues", r.CheckJobs()},
		{"backups continue, and the newest one restores the volume", r.CheckBackups()},
		{"nothing is left behind", leftovers},
		{"heap, goroutines, file descriptors and disk level off", growth},
	} {
		if n := len(check.violations); n > 0 {
			s.t.Fail()
			fmt.Printf("FAIL  %s (%d)\n        %s\n", check.name, n, strings.Join(check.violations[:min(n, 20)], "\n        "))
		} else {
			fmt.Println("ok   ", check.name)
		}
	}
}

// saveProfiles lets `go tool pprof -base` show what a coordinator's growth consists of.
// The lists of files do the same for the data directories.
func (s *soak) saveProfiles(suffix string) {
	list := exec.Command("find", ".", "(", "-name", "engines", "-o", "-name", "overlay2", ")", "-prune", "-o", "-printf", "%p %s\n")
	list.Dir = s.home
	files, _ := list.Output() // files disappear meanwhile
	_ = os.WriteFile(filepath.Join(s.home, "files-"+suffix+".log"), files, 0o600)
	for _, c := range s.coordinators {
		for _, profile := range []string{"heap", "goroutine"} {
			if data, err := c.profile(profile + "?gc=1"); err == nil {
				_ = os.WriteFile(filepath.Join(s.home, c.host.name+"-"+profile+"-"+suffix+".pprof"), data, 0o600)
			}
		}
	}
}

func (s *soak) saveSamples() {
	var text []byte
	for series, samples := range s.samples {
		for _, sample := range samples {
			text = fmt.Appendf(text, "%s,%s,%.0f,%d\n", series.Name(), series.Resource.Name, sample.At.Seconds(), sample.Value)
		}
	}
	if err := os.WriteFile(s.home+"/samples.csv", text, 0o600); err != nil {
		s.t.Error(err)
	}
}

// saveLogs copies the logs out of the fleet's directory, which is deleted with the test.
func (s *soak) saveLogs() {
	if *soakLogs == "" {
		return
	}
	script := `mkdir -p "$1" && find . -maxdepth 3 \( -name '*.log' -o -name '*.pprof' -o -name samples.csv -o -name 'engine-*.txt' \) -exec cp --parents -t "$1" {} +`
	cmd := exec.Command("sh", "-ec", script, "sh", filepath.Clean(*soakLogs))
	cmd.Dir = s.home
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Errorf("cannot save the logs: %v\n%s", err, out)
	}
	fmt.Println("Logs, samples and profiles are in", *soakLogs)
}
