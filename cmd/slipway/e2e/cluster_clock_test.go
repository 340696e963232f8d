//go:build e2e && chaos

package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// TestE2EClockSteps: the wall clock of a fleet, agent and coordinator alike, goes an
// hour ahead, two back and one ahead while steps run, one of which must not outlive
// its lease. No lease, timeout, order or retry looks at it.
//
//test:suite chaos
func TestE2EClockSteps(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker(), withClock(t), shortTimes())
	gate := f.path("gate")
	say := func(id, more string) string {
		return fmt.Sprintf("- { id: %s, needs: [], %srun: 'for i in 0 1 2 3; do echo %s $i; while ! [ -e %s$i ]; do sleep 0.05; done; done; echo over' }\n", id, more, id, gate)
	}
	r := f.submit("timeout: 20m\ncheckout: false\ndefaults: { executor: process, retry: [] }\nsteps:\n" +
		say("keep", "timeout: 10m, ") + say("fenced", "timeout: 10m, on_disconnect: stop, ") +
		"- { id: again, needs: [], run: 'echo again; test \"$SLIPWAY_ATTEMPT\" -gt 1', retry: [{ on: [exit_code], limit: 1, backoff: 5s }] }\n" +
		"- { id: last, needs: [keep, fenced], run: 'echo last' }\n")
	agent := f.agent().ID
	lift := func(i int) {
		if err := os.WriteFile(fmt.Sprint(gate, i), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for i, ahead := range []time.Duration{0, time.Hour, -time.Hour, 0} {
		f.setClock(ahead)
		for _, id := range []string{"keep", "fenced"} {
			f.awaitLog(r.ID+"/"+id, fmt.Sprint(id, " ", i))
		}
		// Longer than the lease of these times, and than what makes an agent suspect.
		awake := time.Now().Add(2500 * time.Millisecond)
		f.eventually("leases have been renewed", func() bool {
			if a := f.agent(); a.ID != agent {
				t.Fatalf("the agent is %+v, it was %s", a, agent)
			}
			return time.Now().After(awake)
		})
		if i == 1 {
			// A client whose own clock is right sees an hour, and nothing else.
			if out := f.must("runs", "ls").stdout; !strings.Contains(out, r.ID[len(r.ID)-8:]) {
				t.Errorf("runs ls:\n%s", out)
			}
		}
		lift(i)
	}
	r = f.wait(r.ID)
	r.ends(t, 0, "keep=passed fenced=passed again=passed last=passed")
	if r.tries() != "keep=1 fenced=1 again=2 last=1" {
		t.Errorf("attempts %s", r.tries())
	}
	for _, id := range []string{"keep", "fenced"} {
		want := strings.NewReplacer("ID", id).Replace("ID 0\nID 1\nID 2\nID 3\nover\n")
		if got := f.rawLog(r.ID + "/" + id); got != want {
			t.Errorf("the log of %s is\n%s", id, got)
		}
	}
	t.Logf("the clock went an hour ahead, two back and one ahead: attempts %s, no line lost", r.tries())
	if log := f.devLog(); strings.Contains(log, "LOST") || strings.Contains(log, "silent") {
		t.Errorf("somebody was taken for lost:\n%s", log)
	}
	f.nothingLeft()
}

// TestE2EClockAndCertificates: whose certificate is not good by the clock says so,
// with the reason and what to look at, and goes on once the clock is right.
//
//test:suite chaos
func TestE2EClockAndCertificates(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker(), withClock(t))
	f.stop()
	f.setClock(20 * 365 * 24 * time.Hour) // the CA has expired
	said := f.saysAtStart("compare the clocks")
	for _, part := range []string{"cannot register with", "certificate has expired or is not yet valid: current time", " is after "} {
		if !strings.Contains(said, part) {
			t.Errorf("%q is missing in\n%s", part, said)
		}
	}
	f.setClock(-time.Hour) // as if the CA had been created by a fast clock
	f.start()
	f.setClock(0)
	f.run(`{ timeout: 1m, checkout: false, defaults: { executor: process }, steps: [{ id: fine, run: "true" }] }`).ends(t, 0, "fine=passed")
	f.kit(f.path("h1"))
	f.setClock(2 * time.Hour) // its certificate is good for one
	late := f.host("h1", f.path("h1"), false, f.env...)
	if code := late.over(); code == 0 {
		t.Error("an agent that no token admitted has rejoined")
	}
	late.says("cannot rejoin with its expired certificate", "no record")
}

// saysAtStart starts the fleet until it says something, ends it, and returns all
// that it said.
func (f *fleet) saysAtStart(text string) string {
	f.t.Helper()
	cmd := f.command(append([]string{"dev", "--data", f.path("data"), "--listen", "127.0.0.1:0"}, f.flags...)...)
	cmd.Env = f.environ(f.env...)
	out := &lockedBuffer{}
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		f.t.Fatal(err)
	}
	defer func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}()
	f.eventually("the fleet says "+text, func() bool { return strings.Contains(out.String(), text) })
	return out.String()
}
