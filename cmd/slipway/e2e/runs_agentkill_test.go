//go:build e2e && chaos

package e2e

import (
	"bytes"
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// TestE2EAgentKilledInAPut kills a host's agent, and nothing else, while a step of its
// puts through the gateway and another prints. Coordinator and store see the gateway
// go on; both pass at their first attempt, log and object whole. (P26, P1)
//
//test:suite chaos
//test:once
func TestE2EAgentKilledInAPut(t *testing.T) {
	t.Parallel()
	b := newBarriers(t)
	f := startFleet(t, noDocker())
	f.kit(f.path("h1"))
	h := f.host("h1", f.path("h1"), true)
	n, passed := rounds(2), 0
	for i := range n {
		round := fmt.Sprintf("%d-", i)
		here := func(step string) string { return strings.Replace(step, "{ id: ", "{ tags: { host: h1 }, id: ", 1) }
		r := f.submit("timeout: 5m\ndefaults: { retry: [], resources: { cpu: 0.1 } }\nsteps:\n" +
			here(inside(t, "process", "put", "slow", b.url+round+"put")) +
			here(inside(t, "process", "tick", "tick", "60")))
		f.eventually("the step is in the middle of its PUT", func() bool { return b.reached(round + "put") })
		f.awaitLog(r.ID+"/tick", "tick ")
		h.end(syscall.SIGKILL)
		b.lift(round + "put")
		h.start(true)
		r = f.wait(r.ID)
		r.ends(t, 0, "put=passed tick=passed")
		if r.tries() != "put=1 tick=1" {
			t.Errorf("attempts %s", r.tries())
		}
		want := append(bytes.Repeat([]byte("a"), 3<<20), bytes.Repeat([]byte("b"), 3<<20)...)
		if got, ok := f.object(logPath(t, r.step(t, "put").last(t)).Key("slow")); !ok || !bytes.Equal(got, want) {
			t.Errorf("the object that was put has %d bytes, want %d", len(got), len(want))
		}
		if ticks := strings.Count(f.rawLog(r.ID+"/tick"), "tick "); ticks != 60 {
			t.Errorf("the log has %d of 60 lines", ticks)
		}
		if t.Failed() {
			t.Fatal(f.allLogs(r))
		}
		passed++
	}
	t.Logf("%d of %d rounds passed", passed, n)
}
