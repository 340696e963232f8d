//go:build e2e

package zones

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestE2EZonesLeaderKilled kills the leader with 50 steps on their way: all pass, with
// one attempt each.
//
//test:suite e2e chaos
//test:once
func TestE2EZonesLeaderKilled(t *testing.T) {
	w := visit(t)
	var yaml strings.Builder
	yaml.WriteString("timeout: 5m\ndefaults: { executor: process }\nsteps:\n")
	for i := range 50 {
		fmt.Fprintf(&yaml, "  - { id: s%d, needs: [], run: 'sleep 0.%d' }\n", i, i%10)
	}
	id := w.submit(t, yaml.String())
	w.step(t, id, "s0", "runs", running)
	leader, _ := w.leads(t)
	begun := time.Now()
	leader.Kill()
	next, _ := w.leads(t, w.others(leader)...)
	t.Logf("%s was killed, %s leads %s later", leader.host.name, next.host.name, time.Since(begun).Round(time.Millisecond))
	r := w.final(t, id)
	leader.start(t)
	onePass(t, r)
	leader.ready(t, leader)
}

// TestE2EZonesSubmitsThroughKills kills five leaders while clients submit 20 runs a
// second: what was acknowledged is there, and no key has made two runs.
//
//test:suite e2e core chaos
//test:once
func TestE2EZonesSubmitsThroughKills(t *testing.T) {
	w := visit(t)
	c, leave := w.gather(t)
	var back []time.Duration
	for range times(5, 100) {
		leader, _ := w.leads(t)
		killed := time.Now()
		leader.Kill()
		back = append(back, c.backSince(t, killed))
		leader.start(t)
		leader.ready(t, leader)
		w.voting(t)
	}
	leave()
	t.Logf("writes were back after a leader's kill: %s", figures(back))
	c.judge(t)
}

// TestE2EZonesLeaderFrozen stops leaders in their tracks while clients submit and steps
// run, and wakes them when another leads: nothing that they held takes effect.
//
//test:suite e2e chaos
//test:once
func TestE2EZonesLeaderFrozen(t *testing.T) {
	w := visit(t)
	long := w.long(t)
	c, leave := w.gather(t)
	var back []time.Duration
	quiet := 0
	// On a starved machine the members elect anew by themselves; more rounds tell that
	// from an election that who wakes up has caused.
	for round := 0; round < times(2, 20) || quiet == 0 && round < 10; round++ {
		leader, _ := w.leads(t)
		begun := time.Now()
		leader.signal(t, syscall.SIGSTOP)
		next, term := w.leads(t, w.others(leader)...)
		back = append(back, c.backSince(t, begun))
		leader.signal(t, syscall.SIGCONT)
		w.voting(t)
		now, after := w.leads(t)
		if after == term {
			quiet++
		}
		t.Logf("%s led in term %d; once %s woke up, %s leads in term %d", next.host.name, term, leader.host.name, now.host.name, after)
	}
	if quiet == 0 {
		t.Error("each frozen leader that woke up caused an election")
	}
	leave()
	long.passes(t)
	t.Logf("writes were back after a leader froze: %s", figures(back))
	c.judge(t)
	for range times(2, 20) {
		w.readFromFrozenLeader(t)
	}
}

// readFromFrozenLeader freezes the leader, submits a run through its successor, asks the frozen
// member for that run and then wakes it. It may show the run or be unavailable, but must not deny it.
func (w *world) readFromFrozenLeader(t *testing.T) {
	t.Helper()
	const exitUnavailable = 8
	frozen, _ := w.leads(t)
	frozen.signal(t, syscall.SIGSTOP)
	leader, _ := w.leads(t, w.others(frozen)...)
	file := w.home + "/frozen.yaml"
	if err := os.WriteFile(file, []byte("steps: [{ id: s, executor: process, run: 'true' }]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	id := strings.TrimSpace(w.must(t, "--url", leader.URL, "run", "-f", file, "-o", "name"))
	var out bytes.Buffer
	show := exec.CommandContext(t.Context(), w.bin, "--url", frozen.URL, "runs", "show", id)
	show.Env, show.Dir, show.Stdout, show.Stderr = w.env, w.home, &out, &out
	if err := show.Start(); err != nil {
		t.Fatal(err)
	}
	// The kernel accepts the connection for the frozen process.
	until(t, "the client has connected to the frozen leader", func() bool {
		sockets, _ := exec.Command("ss", "-Htnp", "state", "established").Output()
		return bytes.Contains(sockets, fmt.Appendf(nil, "pid=%d,", show.Process.Pid))
	})
	frozen.signal(t, syscall.SIGCONT)
	err := show.Wait()
	if code := show.ProcessState.ExitCode(); code != exitUnavailable && (err != nil || !strings.Contains(out.String(), id)) {
		t.Errorf("the woken leader answers a read of run %s with %v: %s", id, err, &out)
	}
	t.Logf("a read that waited for the frozen leader exited with %d", show.ProcessState.ExitCode())
	w.final(t, id)
	w.voting(t)
}
