//go:build e2e

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/encoding/protojson"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// floodBytes is about how much text N lines of the probe's flood are: 61 bytes each.
const floodBytes = 61

// TestE2ELogFloods: five steps that print as fast as they can, all of it kept.
//
//test:suite e2e chaos
//test:once
func TestE2ELogFloods(t *testing.T) {
	size := 13 << 20
	if testkit.Full() {
		size = 1000 << 20
	}
	f := startFleet(t)
	yaml := "timeout: 25m\nsteps:\n"
	for i := range 5 {
		yaml += strings.TrimSuffix(inside(t, "process", fmt.Sprint("flood", i), "flood", fmt.Sprint(size/floodBytes)), " }\n") + ", outputs: [sha256], resources: { cpu: 0.1 } }\n"
	}
	judge := f.watchMemory()
	begin, cpu := time.Now(), f.cpuTime()
	r := f.submit(yaml)
	_ = f.finish(f.command("runs", "watch", r.ID, "-o", "json", "--timeout", "30m"))
	r = f.show(r.ID)
	took, peak := time.Since(begin), f.peakRSS()
	cpu = f.cpuTime() - cpu
	if !r.Final {
		t.Fatalf("run %s is not final", r.ID)
	}
	if r.State != "passed" {
		t.Fatalf("run %s: %+v", r.State, r.Steps)
	}
	var text int64
	for i := range 5 {
		id := fmt.Sprint("flood", i)
		s := r.step(t, id)
		m := s.last(t).Log
		if m.SHA256 != s.Outputs["sha256"] || m.Truncated {
			t.Errorf("%s wrote %s; the manifest says %+v", id, s.Outputs["sha256"], m)
		}
		text += int64(m.Bytes)
	}
	// One of them is read back whole, and opened in the middle.
	sum := sha256.New()
	begin = time.Now()
	n := f.stream(sum, "logs", r.ID+"/flood0", "--raw")
	read := time.Since(begin)
	if got := hex.EncodeToString(sum.Sum(nil)); got != r.step(t, "flood0").Outputs["sha256"] {
		t.Errorf("read back are %d bytes with another hash: %s", n, got)
	}
	mb := func(n int64, d time.Duration) float64 { return float64(n) / 1e6 / d.Seconds() }
	t.Logf("5 x %.0f MB printed, kept and final in %s: %.0f MB/s; floor, a pipe and sha256: %.0f MB/s; the fleet takes a CPU second for %.0f MB, its peak RSS is %d MiB",
		float64(text)/5e6, took.Round(time.Millisecond), mb(text, took), pipeFloor(t), mb(text, cpu), peak>>20)
	t.Logf("read back %.0f MB at %.0f MB/s; fleet's peak RSS now %d MiB", float64(n)/1e6, mb(n, read), f.peakRSS()>>20)
	for _, line := range []int{1, size / floodBytes / 2, size/floodBytes - 10} {
		want := f.storedRecord(r.step(t, "flood0").last(t), line)
		begin := time.Now()
		first := f.firstLine("logs", r.ID+"/flood0", "--from", fmt.Sprint(line), "-o", "jsonl")
		var got pb.LogRecord
		if err := protojson.Unmarshal([]byte(first), &got); err != nil {
			t.Fatalf("--from %d begins with %q: %v", line, first, err)
		}
		if !bytes.Equal(got.GetData(), want.Data) || got.GetPartial() != want.Partial {
			t.Errorf("--from %d begins with %q (partial: %t), want %q (%t)", line, got.GetData(), got.GetPartial(), want.Data, want.Partial)
		}
		t.Logf("opened at line %d in %s", line, time.Since(begin).Round(time.Millisecond))
	}
	judge(t)
	f.nothingLeft()
}

// storedRecord returns the record with a number, from 1, by counting through the log's chunks without their index.
// The step's own line numbers can differ, because agent messages and fragments of lines are records too.
func (f *fleet) storedRecord(a *attemptJSON, number int) logpath.Record {
	f.t.Helper()
	decoder, err := zstd.NewReader(nil)
	if err != nil {
		f.t.Fatal(err)
	}
	defer decoder.Close()
	var text []byte
	count := 0
	for chunk := 1; chunk <= a.Log.Chunks; chunk++ {
		compressed, found := f.object(logPath(f.t, a).Chunk(chunk))
		text, err = decoder.DecodeAll(compressed, text[:0])
		if !found || err != nil {
			f.t.Fatalf("cannot read chunk %d (found: %t): %v", chunk, found, err)
		}
		for line := range bytes.Lines(text) {
			count++
			if count < number {
				continue
			}
			record, err := logpath.ParseRecord(line)
			if err != nil {
				f.t.Fatal(err)
			}
			return record
		}
	}
	f.t.Fatalf("the log has %d records, want at least %d", count, number)
	return logpath.Record{}
}

// pipeFloor is what a pipe and a hash alone take.
func pipeFloor(t *testing.T) float64 {
	t.Helper()
	const n = 256 << 20
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	block := bytes.Repeat([]byte("0123456789abcde\n"), 4<<10)
	tasks := lifecycle.NewTasks(t.Context())
	tasks.Go("writer", func(context.Context) {
		defer w.Close()
		for range n / len(block) {
			if _, err := w.Write(block); err != nil {
				return
			}
		}
	})
	sum := sha256.New()
	begin := time.Now()
	if _, err := io.Copy(sum, r); err != nil {
		t.Fatal(err)
	}
	took := time.Since(begin)
	if err := tasks.Stop(); err != nil {
		t.Error(err)
	}
	return n / 1e6 / took.Seconds()
}

// stream runs a verb whose output is too long to keep.
func (f *fleet) stream(to io.Writer, args ...string) int64 {
	f.t.Helper()
	cmd := f.command(args...)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		f.t.Fatal(err)
	}
	n, err := io.Copy(to, out)
	if werr := cmd.Wait(); err != nil || werr != nil {
		f.t.Errorf("%v: %v, %v", args, err, werr)
	}
	return n
}

// firstLine is what a verb prints first; the rest is not waited for.
func (f *fleet) firstLine(args ...string) string {
	f.t.Helper()
	cmd := f.command(args...)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		f.t.Fatal(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	if err != nil {
		f.t.Errorf("%v: %v", args, err)
	}
	return line
}

// peakRSS is the most memory that the fleet's process ever held.
func (f *fleet) peakRSS() int64 {
	f.t.Helper()
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", f.PID))
	if err != nil {
		f.t.Fatal(err)
	}
	m := regexp.MustCompile(`VmHWM:\s+(\d+) kB`).FindSubmatch(raw)
	if m == nil {
		f.t.Fatalf("no VmHWM in\n%s", raw)
	}
	kb, err := strconv.ParseInt(string(m[1]), 10, 64)
	if err != nil {
		f.t.Fatal(err)
	}
	return kb << 10
}

// cpuTime is what the fleet's process has used of the processors: unlike the time
// that passes, it does not depend on who else is at work on the host.
func (f *fleet) cpuTime() time.Duration {
	f.t.Helper()
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", f.PID))
	if err != nil {
		f.t.Fatal(err)
	}
	fields := strings.Fields(string(raw[bytes.LastIndexByte(raw, ')')+1:]))
	var ticks int64
	for _, field := range fields[11:13] { // utime and stime, in hundredths of a second
		n, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			f.t.Fatal(err)
		}
		ticks += n
	}
	return time.Duration(ticks) * 10 * time.Millisecond
}

// TestE2ELogCut: a log above its limit keeps head and tail, and says what lacks.
func TestE2ELogCut(t *testing.T) {
	t.Parallel()
	f := startFleet(t, withFlags("--log-limit", "2Mi"))
	const n = 200_000
	r := f.passes("timeout: 3m\nsteps:\n" + inside(t, "process", "flood", "flood", fmt.Sprint(n)))
	m := r.step(t, "flood").last(t).Log
	text := f.must("logs", r.ID+"/flood").stdout
	gap := regexp.MustCompile(`(\d+) lines \((\d+) bytes\) left out here`).FindStringSubmatch(text)
	if gap == nil || !m.Truncated || m.Bytes > 2<<20 {
		t.Fatalf("no word on the cut, or %+v", m)
	}
	lines := regexp.MustCompile(`(?m)^line (\d{6}) x*$`).FindAllStringSubmatch(text, -1)
	missing, err := strconv.Atoi(gap[1])
	if err != nil || len(lines)+missing != n || lines[0][1] != "000000" || lines[len(lines)-1][1] != fmt.Sprint(n-1) {
		t.Errorf("%d lines are kept, %d left out, of %d; the first is %s, the last %s", len(lines), missing, n, lines[0][1], lines[len(lines)-1][1])
	}
	raw := sha256.Sum256([]byte(f.rawLog(r.ID + "/flood")))
	if hex.EncodeToString(raw[:]) != m.SHA256 {
		t.Error("the manifest's hash is not that of what is kept")
	}
	f.nothingLeft()
}

// TestE2EFollowLatency measures how long a printed line takes to a terminal.
//
//test:suite e2e chaos
func TestE2EFollowLatency(t *testing.T) {
	needs.Image(t, busybox)
	f := startFleet(t)
	for _, executor := range []string{"process", "docker"} {
		lines := "40"
		if testkit.Full() {
			lines = "200"
		}
		r := f.submit("timeout: 3m\nsteps:\n" + inside(t, executor, "tick", "tick", lines))
		cmd := f.command("logs", r.ID+"/tick", "-f")
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		var took []time.Duration
		for in := bufio.NewScanner(out); in.Scan(); {
			if ns, ok := strings.CutPrefix(in.Text(), "tick "); ok {
				if at, err := strconv.ParseInt(ns, 10, 64); err == nil {
					took = append(took, time.Since(time.Unix(0, at)))
				}
			}
		}
		if err := cmd.Wait(); err != nil || strconv.Itoa(len(took)) != lines {
			t.Fatalf("%s: %d of %s lines, %v", executor, len(took), lines, err)
		}
		slices.Sort(took)
		at := func(p int) time.Duration { return took[(len(took)-1)*p/100].Round(100 * time.Microsecond) }
		t.Logf("%s: a line is seen after p50 %s, p95 %s, at most %s", executor, at(50), at(95), at(100))
		if at(50) > time.Second {
			t.Errorf("%s: a line is seen after p50 %s; the promise is p95 250 ms on a host that has nothing else to do", executor, at(50))
		}
	}
	f.nothingLeft()
}

// TestE2EFollowOrder: a step runs before it speaks, in that order on the screen.
func TestE2EFollowOrder(t *testing.T) {
	t.Parallel()
	f := startFleet(t)
	file := f.workflow("timeout: 2m\nsteps:\n  - { id: talk, executor: process, checkout: false, run: \"echo hello there\" }\n")
	out := f.must("run", "-f", file, "--follow").stdout
	runs, says := strings.Index(out, "running"), strings.Index(out, "hello there")
	if runs < 0 || says < runs || strings.Count(out, "| running") > 1 {
		t.Errorf("the order on the screen is wrong:\n%s", out)
	}
	f.nothingLeft()
}
