//go:build e2e

package e2e

import (
	"bufio"
	"errors"
	"flag"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/needs"
)

var shellRounds = flag.Int("shell.rounds", 9, "pairs of a step and its debug run in BenchmarkDebugRun")

// BenchmarkDebugRun compares the time from `step shell --no-run` to the shell's prompt with the time
// from `step retry` to the step's first line. The step has an input and a service.
func BenchmarkDebugRun(b *testing.B) {
	needs.Image(b, busybox)
	f := startFleet(b)
	workflow, _, _ := strings.Cut(withStepImages(failsWithServiceAndInput), "run: wget")
	r := f.run(workflow + "run: cat /proc/uptime; false")
	ref := r.ID + "/test"
	var own, debug []float64
	for range *shellRounds {
		uptime, err := os.ReadFile("/proc/uptime")
		if err != nil {
			b.Fatal(err)
		}
		f.must("step", "retry", ref)
		f.wait(r.ID)
		own = append(own, uptimeSeconds(b, f.rawLog(ref))-uptimeSeconds(b, string(uptime)))
		debug = append(debug, timeToPrompt(b, f, ref).Seconds())
	}
	slices.Sort(own)
	slices.Sort(debug)
	middle := len(own) / 2
	b.ReportMetric(own[middle], "s/preparation")
	b.ReportMetric(debug[middle], "s/prompt")
	b.ReportMetric(debug[middle]/own[middle], "ratio")
}

func uptimeSeconds(b *testing.B, uptime string) float64 {
	first, _, _ := strings.Cut(uptime, " ")
	seconds, err := strconv.ParseFloat(first, 64)
	if err != nil {
		b.Fatal(err)
	}
	return seconds
}

func timeToPrompt(b *testing.B, f *fleet, ref string) time.Duration {
	var stderr strings.Builder
	cmd := f.command("step", "shell", ref, "--no-run", "--tty")
	cmd.Stderr = &stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	began := time.Now()
	err := errors.Join(inErr, outErr, cmd.Start())
	if err != nil {
		b.Fatal(err)
	}
	_, readErr := bufio.NewReader(out).ReadString('#')
	took := time.Since(began)
	_, writeErr := io.WriteString(in, "exit\n")
	err = errors.Join(readErr, writeErr, cmd.Wait())
	if err != nil {
		b.Fatal(err, stderr.String())
	}
	f.debugRunIn(stderr.String())
	return took
}
