package docker_test

import (
	"os"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// tally counts the output and collects the runtime's gap messages.
type tally struct {
	bytes int
	last  string
	gaps  []string
}

func (l *tally) Write(batch ...runtime.Record) error { return runtimetest.Each(l.add).Write(batch...) }

func (l *tally) add(r runtime.Record) error {
	if r.Gap {
		l.gaps = append(l.gaps, string(r.Data))
		return nil
	}
	l.bytes += len(r.Data)
	if !r.Partial {
		l.bytes++
	}
	if !r.Stderr { // the two streams are not ordered relative to each other
		l.last = string(r.Data)
	}
	return nil
}

// A step can write to its log's directory, but can corrupt only its own log.
func TestSpoiledLog(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	const there = "cd /.slipway/exit; "
	for name, tt := range map[string]struct {
		script, gap string
		ended       bool // read only when the step has ended
	}{
		"cut":                  {"echo one; sleep 0.2; : > log; echo two", "", false},
		"cut at the end":       {"seq 1 100000; until tail -c 20 log | grep -q 100000; do sleep 0.01; done; : > log", "gone", false},
		"garbage":              {"head -c 3000000 /dev/urandom > log; echo two", "are corrupt", false},
		"a hole of a terabyte": {"truncate -s 1000000000000 log; sleep 0.2", "are corrupt", true},
		"deleted":              {"rm -f log; echo two", "is gone", false},
		"a FIFO":               {"rm -f log log.cut log.read exit.json; mkfifo log log.cut log.read exit.json; echo two", "is gone", true},
		"a link":               {"rm -f log; ln -s /etc/passwd log; ln -s /etc/passwd log.cut", "is gone", true},
		"a device":             {"rm -f log; mknod log c 1 5; mknod log.cut c 1 5; mknod log.read c 1 5", "is gone", true},
		"a far cut":            {`echo '{"Start":9000000000000000000}' > log.cut; echo two`, "missing", true},
		"no JSON":              {"echo no > log.cut; echo no > log.read; echo two", "", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, late := range []bool{false, true} {
				if tt.ended && !late {
					continue
				}
				h := start(t, r, runtime.Spec{Image: runtimetest.Image, Script: there + tt.script + "; exit 3"})
				if late {
					if _, err := r.Wait(t.Context(), h); err != nil {
						t.Fatal(err)
					}
				}
				var got tally
				if err := r.Logs(t.Context(), h, "", &got); err != nil {
					t.Errorf("late %t: Logs: %v", late, err)
				}
				if e, err := r.Wait(t.Context(), h); err != nil || e.Code != 3 || e.Reason != "" {
					t.Errorf("late %t: it ends with %+v, %v", late, e, err)
				}
				if all := strings.Join(got.gaps, "\n"); late && !strings.Contains(all, tt.gap) || strings.Contains(got.last, "root:") {
					t.Errorf("late %t: gaps %.200q, want %q; the last line is %.200q", late, all, tt.gap, got.last)
				}
			}
		})
	}
}

// The log outlives its container, and is deleted with the attempt.
func TestLogOutlivesContainer(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	cfg := newConfig()
	r := open(t, cfg)
	h := start(t, r, runtime.Spec{Image: runtimetest.Image, Script: "echo one; echo two"})
	awaitRecord(t, h)
	if said := cli(t, "logs", h.ID); !strings.Contains(said, "slipway logs") {
		t.Errorf("the engine's log says %q", said)
	}
	cli(t, "rm", "-f", h.ID)
	var out text
	if err := open(t, cfg).Logs(t.Context(), h, "", &out); err != nil || out.String() != "one\ntwo\n" {
		t.Errorf("%q, %v", out.String(), err)
	}
	if err := r.Remove(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(stepinit.LogPath(h.Record)); !os.IsNotExist(err) {
		t.Errorf("the log is there after Remove: %v", err)
	}
}
