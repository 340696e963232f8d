//go:build e2e

package e2e

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// failpointBinary returns the slipway that can be told where to die, and that its
// host has another boot id: SLIPWAY_FAILPOINT_BIN, or one built now.
var failpointBinary = sync.OnceValues(func() (string, error) {
	if bin := os.Getenv("SLIPWAY_FAILPOINT_BIN"); bin != "" {
		return filepath.Abs(bin)
	}
	dir, err := os.MkdirTemp("", "slipway-e2e-bin-")
	if err != nil {
		return "", err
	}
	atEnd(func() { _ = os.RemoveAll(dir) })
	bin := filepath.Join(dir, "slipway")
	return bin, goBuild(bin, "github.com/slipway-ci/slipway/cmd/slipway", "-tags", "failpoint")
})

// failpoints makes a fleet one that dies where arm says.
func failpoints(t *testing.T) option {
	t.Helper()
	bin, err := failpointBinary()
	if err != nil {
		t.Fatal(err)
	}
	return func(f *fleet) {
		f.bin = bin
		f.env = append(f.env, "SLIPWAY_FAILPOINT_FILE="+f.path("failpoint"))
	}
}

// arm makes the fleet kill itself when it next comes to the place.
func (f *fleet) arm(place string) {
	f.t.Helper()
	next := f.path("failpoint.new")
	if err := os.WriteFile(next, []byte(place), 0o600); err != nil {
		f.t.Fatal(err)
	}
	if err := os.Rename(next, f.path("failpoint")); err != nil {
		f.t.Fatal(err)
	}
}

// dies waits until the fleet's process has ended.
func (f *fleet) dies(place string) {
	f.t.Helper()
	f.eventually("the fleet dies at "+place, f.ended)
	f.end(0) // its task
}

// places are all at which an agent can be told to die, in a step's own order.
var places = []string{
	"before journal taken", "after journal taken", "before accept", "after accept", "before prepare", "after prepare",
	"before journal started", "after journal started", "before start", "after start", "after exit", "after log",
	"before journal ended", "after journal ended", "before report exited", "after report exited",
	"before remove", "after remove", "before upload", "before status", "after status",
	"before journal shipped", "after journal shipped", "before report final", "after report final",
	"before journal removed", "after journal removed",
}

// mortal prints 200 numbered lines in a second or so, and ends with 7.
const mortal = `
steps:
- id: s
  retry: []
  %s
  run: |
    echo "$SLIPWAY_ATTEMPT_ID" >> %s
    i=0; while [ $i -lt 200 ]; do echo "line $i of a step that outlives its agent"; i=$((i+1)); [ $((i %% 20)) != 0 ] || sleep 0.05; done
    exit 7
`

func mortalLog() string {
	text := ""
	for i := range 200 {
		text += fmt.Sprintf("line %d of a step that outlives its agent\n", i)
	}
	return text
}

// executors are the ways to run a step, as a workflow says them.
var executors = map[string]string{
	"process": "executor: process",
	"docker":  "image: \"" + busybox + "\"\n  pull: never",
}

// TestE2EFailpoints kills the fleet at every place round a step's life: the step
// ends once, with its own exit code and its whole log, in one attempt.
//
//test:suite e2e core chaos
//test:once
func TestE2EFailpoints(t *testing.T) {
	t.Parallel()
	for executor, step := range executors {
		t.Run(executor, func(t *testing.T) {
			t.Parallel()
			opts := []option{noDocker(), failpoints(t)}
			if executor == "docker" {
				needs.Image(t, "slipway-test/busybox:latest")
				opts = opts[1:]
			}
			f := startFleet(t, opts...)
			chosen := places
			if !testkit.Full() {
				chosen = slices.Clone(places)
				rand.Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
				chosen = chosen[:4]
			}
			var ready []time.Duration
			for _, place := range chosen {
				ready = append(ready, f.survives(t, step, place))
			}
			slices.Sort(ready)
			t.Logf("%d kills at %q; taken up again within p50 %s, p95 %s (goal 3 s)", len(chosen), chosen, ready[len(ready)/2], ready[len(ready)*95/100])
			f.nothingLeft()
		})
	}
}

// survives lets a step meet a kill at the place, and returns how long the next
// start took to be ready, with the step taken up.
func (f *fleet) survives(t *testing.T, step, place string) time.Duration {
	t.Helper()
	if strings.HasSuffix(place, "report exited") {
		// An agent that knows the bucket to be near makes one report of two.
		f.kill()
		f.readyIn()
	}
	f.arm(place)
	mark := "/dev/null"
	if f.flags != nil { // as a process it can leave a mark on the host
		mark = f.path("marks")
		_ = os.Remove(mark)
	}
	run := []string{"run", "-o", "json", "--idempotency-key", place, "-f", f.workflow("timeout: 5m\n" + fmt.Sprintf(mortal, step, mark))}
	_ = f.do(run...) // the fleet may die before it answers
	f.dies(place)
	took := f.readyIn()
	var r *runJSON
	f.must(run...).decode(t, &r)
	r = f.wait(r.ID)
	r.ends(t, 1, "s=failed(exit_code)")
	a := r.step(t, "s").last(t)
	if r.tries() != "s=1" || a.ExitCode == nil || *a.ExitCode != 7 {
		t.Errorf("killed %s: attempts %s, exit code %v; want one, with 7; the last says %q", place, r.tries(), a.ExitCode, a.Message)
	}
	if marks, err := os.ReadFile(mark); mark != "/dev/null" && (err != nil || string(marks) != a.ID+"\n") {
		t.Errorf("killed %s: the step ran as %q, %v", place, marks, err)
	}
	want, got := mortalLog(), f.rawLog(r.ID+"/s")
	if sum := fmt.Sprintf("%x", sha256.Sum256([]byte(want))); got != want {
		t.Errorf("killed %s: a log of %d bytes with sha256 %x, want %d and %s\n%s", place, len(got), sha256.Sum256([]byte(got)), len(want), sum, got)
	}
	return took
}

// TestE2EKillsInARow kills the fleet again and again under one step.
//
//test:once
func TestE2EKillsInARow(t *testing.T) {
	t.Parallel()
	for executor, step := range executors {
		t.Run(executor, func(t *testing.T) {
			t.Parallel()
			opts := []option{noDocker()}
			if executor == "docker" {
				needs.Image(t, busybox)
				opts = nil
			}
			startFleet(t, opts...).survivesInARow(t, step, rounds(5))
		})
	}
}

func (f *fleet) survivesInARow(t *testing.T, step string, kills int) {
	t.Helper()
	r := f.submit("timeout: 10m\nsteps:\n- id: s\n  checkout: false\n  retry: []\n  " + step + `
  run: |
    i=0; while [ ! -e "$SLIPWAY_REPORT_DIR/over" ]; do echo "line $i"; i=$((i+1)); sleep 0.01; done
    echo "over after $i"; exit 7
`)
	f.awaitLog(r.ID+"/s", "line 10")
	var ready []time.Duration
	for range kills {
		<-time.After(time.Duration(rand.IntN(300)) * time.Millisecond)
		f.kill()
		ready = append(ready, f.readyIn())
	}
	f.lift(f.path("data/agent/attempts/" + f.show(r.ID).step(t, "s").last(t).ID + "/report/over"))
	r = f.wait(r.ID)
	r.ends(t, 1, "s=failed(exit_code)")
	if r.tries() != "s=1" {
		t.Errorf("attempts %s", r.tries())
	}
	var want strings.Builder
	lines, got := 0, f.rawLog(r.ID+"/s")
	if _, err := fmt.Sscanf(got[max(0, strings.LastIndex(got, "over after ")):], "over after %d", &lines); err != nil || lines < 10 {
		t.Fatalf("the log does not end as it was printed: %v\n%s", err, got[max(0, len(got)-200):])
	}
	for i := range lines {
		fmt.Fprintf(&want, "line %d\n", i)
	}
	if fmt.Fprintf(&want, "over after %d\n", lines); got != want.String() {
		t.Errorf("a log of %d bytes, want %d", len(got), want.Len())
	}
	slices.Sort(ready)
	t.Logf("%d kills in a row, %d lines, no byte lost; taken up again within p50 %s, p95 %s", kills, lines, ready[len(ready)/2], ready[len(ready)*95/100])
	f.nothingLeft()
}
