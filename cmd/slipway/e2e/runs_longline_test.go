//go:build e2e

package e2e

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// flat limits the anonymous memory of each process of a fleet, whatever is printed, in bytes.
// It excludes the executable's resident pages, about 92 MiB in dev, which depend on the page cache.
const flat = 88 << 20

// TestE2ELongLine: a line without an end is kept whole, read back whole, and costs no
// process the memory that it takes.
//
//test:suite load
//test:once
func TestE2ELongLine(t *testing.T) {
	t.Parallel()
	f := startFleet(t)
	yaml := "timeout: 10m\nsteps:\n"
	sizes := map[string]int64{"process": 200e6, "docker": 20e6}
	for executor, size := range sizes {
		yaml += strings.TrimSuffix(inside(t, executor, executor, "line", fmt.Sprint(size)), " }\n") + ", outputs: [sha256], resources: { cpu: 0.1 } }\n"
	}
	watch := f.watchMemory()
	begin := time.Now()
	r := f.submit(yaml)
	_ = f.finish(f.command("runs", "watch", r.ID, "-o", "json", "--timeout", "10m"))
	r = f.show(r.ID)
	if !r.Final || r.State != "passed" {
		t.Fatalf("the run is %s:\n%+v", r.State, r.Steps)
	}
	t.Logf("printed, kept and final in %s", time.Since(begin).Round(time.Millisecond))
	for executor, size := range sizes {
		s := r.step(t, executor)
		if m := s.last(t).Log; m.SHA256 != s.Outputs["sha256"] || m.Truncated || int64(m.Bytes) != size {
			t.Errorf("%s wrote %s; the manifest says %+v", executor, s.Outputs["sha256"], m)
		}
		begin, sum := time.Now(), sha256.New()
		n := f.stream(sum, "logs", r.ID+"/"+executor, "--raw")
		if got := hex.EncodeToString(sum.Sum(nil)); n != size || got != s.Outputs["sha256"] {
			t.Errorf("%s: read back are %d bytes with another hash", executor, n)
		}
		mb := float64(n) / 1e6
		t.Logf("%s: a line of %.0f MB is read back at %.0f MB/s", executor, mb, mb/time.Since(begin).Seconds())
		if first := f.stream(sum, "logs", r.ID+"/"+executor, "--tail", "3"); first < 3<<10 || first > 100<<10 {
			t.Errorf("%s: the last three pieces are %d bytes", executor, first)
		}
	}
	watch(t)
	f.nothingLeft()
}

// watchMemory looks at the memory of the fleet's processes from now on. What it
// returns tells, and judges, how much they have held at most.
func (f *fleet) watchMemory() func(t *testing.T) {
	most := map[string]int64{}
	look := func() {
		for name, size := range f.memoryByProcess() {
			most[name] = max(most[name], size)
		}
	}
	tasks := lifecycle.NewTasks(f.t.Context())
	tasks.Go("memory", func(ctx context.Context) {
		for tick := time.Tick(50 * time.Millisecond); ; {
			look()
			select {
			case <-tick:
			case <-ctx.Done():
				return
			}
		}
	})
	return func(t *testing.T) {
		t.Helper()
		if err := tasks.Stop(); err != nil {
			t.Error(err)
		}
		look()
		for name, peak := range most {
			t.Logf("%s: at most %d MiB", name, peak>>20)
			if peak > flat {
				t.Errorf("%s took %d MiB, above %d", name, peak>>20, flat>>20)
			}
		}
		for _, name := range []string{"dev", "gateway", "slipway-init"} {
			if most[name] == 0 {
				t.Errorf("the memory of %s was not seen", name)
			}
		}
	}
}

// memoryByProcess returns the current anonymous memory of the fleet's processes, by name.
func (f *fleet) memoryByProcess() map[string]int64 {
	f.t.Helper()
	all := map[string]int64{"dev": anonymousMemory(f.t, f.PID)}
	dirs, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		f.t.Fatal(err)
	}
	for _, dir := range dirs {
		raw, err := os.ReadFile(filepath.Join(dir, "cmdline"))
		if err != nil {
			continue // it has ended
		}
		pid, err := strconv.Atoi(filepath.Base(dir))
		switch {
		case err != nil:
		case strings.Contains(string(raw), f.home) && strings.Contains(string(raw), "\x00gate\x00"):
			all["gateway"] = max(all["gateway"], anonymousMemory(f.t, pid))
		case strings.Contains(strings.SplitN(string(raw), "\x00", 2)[0], "slipway-init") && parentOf(dir) == f.PID:
			all["slipway-init"] = max(all["slipway-init"], anonymousMemory(f.t, pid))
		}
	}
	return all
}

// parentOf is the parent of the process of a folder in /proc; 0 when it has ended.
func parentOf(dir string) (pid int) {
	raw, _ := os.ReadFile(filepath.Join(dir, "status"))
	if _, rest, ok := strings.Cut(string(raw), "\nPPid:"); ok {
		_, _ = fmt.Sscan(rest, &pid)
	}
	return pid
}

var anonymousLine = regexp.MustCompile(`RssAnon:\s+(\d+) kB`)

// anonymousMemory returns a process's resident heap and stacks in bytes, or 0 if it has exited.
func anonymousMemory(t testing.TB, pid int) int64 {
	t.Helper()
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	m := anonymousLine.FindSubmatch(raw)
	if m == nil {
		return 0 // a process that has ended has no memory
	}
	kb, err := strconv.ParseInt(string(m[1]), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return kb << 10
}
