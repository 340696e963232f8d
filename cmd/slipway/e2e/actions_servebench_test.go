//go:build e2e

package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	// benchRunnerSlots is the number of slots of `slipway dev`.
	benchRunnerSlots = 8
	alwaysOnLabel    = "always-on"
	// giteaMaxFetchInterval is the longest pause of an idle runner with default settings.
	giteaMaxFetchInterval = 5 * time.Second
)

// BenchmarkForgeRunners compares the time from a push to the last status of trivial jobs with an always-on Gitea runner.
func BenchmarkForgeRunners(b *testing.B) {
	needs.Root(b)
	needs.Image(b, busybox)
	f := startFleet(b)
	g := startServedGitea(b, f)
	g.grant()
	f.must(g.addArgs("--max", strconv.Itoa(benchRunnerSlots))...)
	g.startAlwaysOnRunner()
	g.timeJobs("slipway", 1)
	g.timeJobs(alwaysOnLabel, 1)
	for _, jobs := range []int{1, 50} {
		b.Run(fmt.Sprint(jobs, "-jobs"), func(b *testing.B) {
			var fleet, alwaysOn []float64
			for b.Loop() {
				fleet = append(fleet, g.timeJobs("slipway", jobs))
				alwaysOn = append(alwaysOn, g.timeJobs(alwaysOnLabel, jobs))
			}
			b.Logf("fleet: %.2f, always on: %.2f", fleet, alwaysOn)
			b.Log("the last runner:\n" + f.do("logs", f.endedRunners()[0].ID, "--timestamps").stdout)
			median := func(times []float64) float64 { return slices.Sorted(slices.Values(times))[len(times)/2] }
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(median(fleet), "slipway-s")
			b.ReportMetric(median(alwaysOn), "always-on-s")
			b.ReportMetric(median(fleet)/median(alwaysOn), "ratio")
		})
	}
}

// startAlwaysOnRunner starts Gitea's runner on the host's engine. Only its capacity differs from the defaults.
func (g *servedGitea) startAlwaysOnRunner() {
	dir := g.t.TempDir()
	err := os.WriteFile(filepath.Join(dir, "config.yaml"), fmt.Appendf(nil, "runner: { capacity: %d }\n", benchRunnerSlots), 0o600)
	if err != nil {
		g.t.Fatal(err)
	}
	command := func(args ...string) *exec.Cmd {
		cmd := exec.Command(giteaRunnerProgram(g.t), append(args, "--config", "config.yaml")...)
		cmd.Dir, cmd.Env = dir, g.f.environ()
		return cmd
	}
	g.f.finish(command("register", "--no-interactive", "--instance", g.URL, "--token", g.RegistrationToken(g.t, servedOrg),
		"--labels", alwaysOnLabel+":docker://"+busybox)).want(g.t, 0)
	runner := startProcess(g.t, command("daemon"), filepath.Join(dir, "log"))
	g.t.Cleanup(func() { stopProcess(g.t, runner, syscall.SIGTERM) })
}

// timeJobs returns the seconds from the end of a push until its jobs have ended. The pause before the push lets
// clean-up finish, and spreads the pushes over the polling interval of the always-on runner.
func (g *servedGitea) timeJobs(label string, count int) float64 {
	g.f.endedRunners()
	retry.Pause(g.t.Context(), 2*giteaMaxFetchInterval+rand.N(giteaMaxFetchInterval))
	numbers := make([]string, count)
	for i := range numbers {
		numbers[i] = strconv.Itoa(i)
	}
	want := g.CountJobs(g.t, servedRepo, "success") + count
	g.push("\n  job: { runs-on: " + label + ", strategy: { matrix: { n: [" + strings.Join(numbers, ", ") + "] } }, steps: [{ run: echo tested }] }\n")
	began := time.Now()
	for g.CountJobs(g.t, servedRepo, "success") < want {
		if time.Since(began) > 10*time.Minute || g.CountJobs(g.t, servedRepo, "failure") > 0 {
			g.t.Fatalf("the jobs for %s have not passed", label)
		}
		retry.Pause(g.t.Context(), max(50*time.Millisecond, time.Since(began)/100))
	}
	return time.Since(began).Seconds()
}
