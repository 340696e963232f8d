package supervisor

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"
)

type contextT = context.Context

// The agent is killed before and after each call that it makes, and restarted on the same disk. In every
// scenario, the step runs at most once, the coordinator receives the same result, and no resources remain.
func TestKilledAnywhere(t *testing.T) {
	t.Parallel()
	for _, name := range []string{
		"passes", "fails", "reports success and hangs", "reports failure and hangs", "step timeout", "step timeout, deaf",
		"canceled", "canceled before it starts", "image missing", "bad repository", "report through S3",
	} {
		c := findScenario(t, name)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			calls := c.calls(t)
			if len(calls) < 4 {
				t.Fatalf("only %v", calls)
			}
			for n := range calls {
				for _, after := range []bool{false, true} {
					c.killed(t, n, after, calls[n])
				}
			}
		})
	}
}

func findScenario(t *testing.T, name string) scenario {
	t.Helper()
	for _, c := range scenarios {
		if c.name == name {
			c.text = ""
			return c
		}
	}
	t.Fatalf("no path %s", name)
	return scenario{}
}

// calls returns the calls that an agent makes if it is not killed.
func (c scenario) calls(t *testing.T) (calls []string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := c.start(t)
		w.runAgent()
		w.checkClean()
		calls = w.calls
	})
	return calls
}

func (c scenario) killed(t *testing.T, n int, after bool, name string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := c.start(t)
		w.killAt, w.after = n, after
		starts := 1
		for w.runAgent() {
			if starts++; starts > 3 {
				t.Fatal("the agent dies again and again")
			}
		}
		c.check(t, w)
		if w.rt.runs > 1 {
			t.Errorf("user code ran %d times", w.rt.runs)
		}
		if t.Failed() {
			t.Fatalf("killed at call %d, %s, after=%v; calls %v", n, name, after, w.calls)
		}
	})
}

// A restarted agent recovers the exit and the complete log, and counts its downtime toward the timeout.
func TestAwayWhileTheStepEnds(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		downtime time.Duration
		stop     time.Duration
		busy     time.Duration
		want     ci.AttemptState
	}{
		{"it ended meanwhile", time.Hour, 0, 0, ci.AttemptSucceeded},
		{"its time ran out meanwhile", time.Second, time.Second / 2, 0, ci.AttemptTimedOut},
		{"it ended meanwhile, before its time ran out", time.Hour, time.Minute, 0, ci.AttemptSucceeded},
		{"likewise, and the engine is slow to say so", time.Hour, time.Minute, 5 * time.Second, ci.AttemptSucceeded},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, func(p *proc) {
					for i := range 100 {
						p.print("line %d", i)
						if !p.sleep(100 * time.Millisecond) {
							return
						}
					}
					exits(0)(p)
				})
				w.rt.waitDelay = c.busy
				w.set = []wire.Assignment{assignment(func(a *wire.Assignment) { a.Step.Timeout = c.stop })}
				w.programs.Go("kill", func(contextT) {
					time.Sleep(300 * time.Millisecond)
					w.mu.Lock()
					defer w.mu.Unlock()
					w.kill()
				})
				if !w.runAgent() {
					t.Fatal("the agent was not killed")
				}
				time.Sleep(c.downtime)
				if w.runAgent() {
					t.Fatal("the agent died")
				}
				w.checkClean()
				if r := w.final(wire.PhaseFinal); r.Outcome != c.want || w.rt.runs != 1 {
					t.Errorf("%v after %d starts", r.Outcome, w.rt.runs)
				}
				if log := w.log(t); c.stop == 0 && strings.Count(log, "line ") != 100 {
					t.Errorf("log:\n%s", log)
				}
			})
		})
	}
}

// An adopted step's outcome is reported immediately even if the store is unavailable, because the gateway
// confirms that there is no report to wait for.
func TestAdoptedWhileTheStoreIsAway(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(p *proc) {
			p.sleep(10 * time.Second)
			p.end(runtime.Exit{})
		})
		w.set = []wire.Assignment{assignment()}
		w.storeHangs = true
		w.programs.Go("kill", func(contextT) {
			time.Sleep(3 * time.Second)
			w.mu.Lock()
			w.kill()
			w.mu.Unlock()
			time.Sleep(8 * time.Second)
			w.mu.Lock()
			if w.report("01attempt", wire.PhaseExited) == nil {
				t.Error("the end is not told a second after it")
			}
			w.storeHangs = false
			w.mu.Unlock()
		})
		w.runAgent()
		w.runAgent()
		w.checkClean()
	})
}

// After a reboot of the host, the agent reports its running attempt as lost.
func TestHostRestarted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exitsOnSignal)
		w.set = []wire.Assignment{assignment()}
		w.programs.Go("power", func(contextT) {
			time.Sleep(3 * time.Second)
			w.mu.Lock()
			defer w.mu.Unlock()
			w.kill()
			w.boot = "boot-2"
		})
		w.runAgent()
		w.runAgent()
		w.checkClean()
		if r := w.final(wire.PhaseExited); r.Outcome != ci.AttemptLost || r.Reason != ci.ReasonAgentLost {
			t.Errorf("%+v", r)
		}
		if log := w.log(t); !w.status(t).Log.Truncated || !strings.Contains(log, "the step's last output may be missing") {
			t.Errorf("the log does not say that its end may be missing:\n%s", log)
		}
	})
}

// log returns the text of the uploaded log.
func (w *fixture) log(t *testing.T) string {
	t.Helper()
	p, err := logpath.Parse(assignment().LogPath)
	if err != nil {
		t.Fatal(err)
	}
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	var text strings.Builder
	for n := range w.status(t).Log.Chunks {
		lines, err := z.DecodeAll(w.object(t, p.Chunk(n+1)), nil)
		if err != nil {
			t.Fatal(err)
		}
		for line := range bytes.Lines(lines) {
			r, err := logpath.ParseRecord(line)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&text, "%s\n", r.Data)
		}
	}
	return text.String()
}
