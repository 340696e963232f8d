package supervisor

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// fixedDisk is a Disk with fixed answers.
type fixedDisk struct{ refuses, full, filled string }

func (d fixedDisk) Refuses() string         { return d.refuses }
func (d fixedDisk) Full() string            { return d.full }
func (d fixedDisk) Filled(time.Time) string { return d.filled }
func (fixedDisk) Relieve() bool             { return false }
func (fixedDisk) Ended()                    {}

// While disk space is low, an attempt is rejected before any resource is created.
func TestRefusedForLackOfRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exits(0))
		w.set = []wire.Assignment{assignment()}
		w.disk = fixedDisk{refuses: "the disk of /data is 91 % full (limit 90 %)"}
		w.runAgent()
		r := w.report("01attempt", wire.PhaseRejected)
		if r == nil || r.Reason != ci.ReasonDiskFull || !strings.Contains(r.Message, "91 % full") {
			t.Errorf("report %+v", r)
		}
		if got := fmt.Sprint(w.calls); strings.Contains(got, "Prepare") {
			t.Errorf("made all the same: %s", got)
		}
	})
}

// An agent dedicated to one tenant rejects another tenant's attempts.
func TestRefusedForTheTenant(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exits(0))
		own := assignment(func(a *wire.Assignment) { a.Attempt, a.LogPath = "02own", "s3://b/c/t/pay/r/02run/unit/1-8" })
		other := assignment(func(a *wire.Assignment) { a.Tenant, a.LogPath = "shop", "s3://b/c/t/shop/r/01run/unit/1-7" })
		w.set = []wire.Assignment{other, own}
		w.serves = func(t ci.TenantID) error {
			if t == "pay" {
				return nil
			}
			return errors.New("this agent serves pay alone")
		}
		w.runAgent()
		r := w.report("01attempt", wire.PhaseRejected)
		if r == nil || r.Reason != ci.ReasonPolicy || !strings.Contains(r.Message, "serves pay alone") {
			t.Errorf("report %+v", r)
		}
		if r := w.report("02own", wire.PhaseFinal); r == nil || r.Outcome != ci.AttemptSucceeded {
			t.Errorf("its own: %+v", r)
		}
	})
}

// If a program frees its disk space before it exits, its output still identifies the full disk.
func TestBlameDiskThatWasFull(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		text, filled string
		gap          bool
		want         ci.Reason
	}{
		"was full":         {"write /tmp/go-build1/b001/_pkg_.a: No space left on device", "it was full", false, ci.ReasonDiskFull},
		"another one":      {"write /dev/shm/x: no space left on device", "", false, ci.ReasonExitCode},
		"for other reason": {"undefined: x", "it was full", false, ci.ReasonExitCode},
		"message lost":     {"slipway: about 192 bytes of output are missing here: " + runtime.OutputLostText, "it was full", true, ci.ReasonDiskFull},
		"loss noted":       {"slipway: about 192 bytes of output are missing here: write log: no space left on device", "it was full", true, ci.ReasonDiskFull},
		"another gap":      {"slipway: the last 10 bytes of the step's log are gone", "it was full", true, ci.ReasonExitCode},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, func(p *proc) {
					p.mu.Lock()
					p.log = append(p.log, runtime.Record{Time: time.Now(), Gap: c.gap, Data: []byte(c.text), Cursor: "1"})
					p.mu.Unlock()
					p.print("make: *** [all] Error 1")
					p.end(runtime.Exit{Code: 2})
				})
				w.set, w.disk = []wire.Assignment{assignment()}, fixedDisk{filled: c.filled}
				w.runAgent()
				if r := w.final(wire.PhaseFinal); r.Reason != c.want || strings.Contains(r.Message, "was full") != (c.want == ci.ReasonDiskFull) {
					t.Errorf("%+v", r)
				}
			})
		})
	}
}

func TestBlameDisk(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		disk Disk
		in   Outcome
		want Outcome
	}{
		"no disk":         {nil, Outcome{State: ci.AttemptFailed, Reason: ci.ReasonExitCode, Message: "exit code 1"}, Outcome{State: ci.AttemptFailed, Reason: ci.ReasonExitCode, Message: "exit code 1"}},
		"room":            {fixedDisk{}, Outcome{State: ci.AttemptFailed, Reason: ci.ReasonExitCode, Message: "exit code 1"}, Outcome{State: ci.AttemptFailed, Reason: ci.ReasonExitCode, Message: "exit code 1"}},
		"full":            {fixedDisk{full: "it was full"}, Outcome{State: ci.AttemptFailed, Reason: ci.ReasonExitCode, Message: "exit code 1"}, Outcome{State: ci.AttemptFailed, Reason: ci.ReasonDiskFull, Message: "exit code 1; it was full"}},
		"no exit record":  {fixedDisk{full: "it was full"}, Outcome{State: ci.AttemptLost, Reason: ci.ReasonInfra, Message: "gone"}, Outcome{State: ci.AttemptFailed, Reason: ci.ReasonDiskFull, Message: "gone; it was full"}},
		"known already":   {fixedDisk{full: "it was full"}, Outcome{State: ci.AttemptRejected, Reason: ci.ReasonDiskFull, Message: "ENOSPC"}, Outcome{State: ci.AttemptRejected, Reason: ci.ReasonDiskFull, Message: "ENOSPC; it was full"}},
		"another reason":  {fixedDisk{full: "it was full"}, Outcome{State: ci.AttemptFailed, Reason: ci.ReasonOOM}, Outcome{State: ci.AttemptFailed, Reason: ci.ReasonOOM}},
		"passed":          {fixedDisk{full: "it was full"}, Outcome{State: ci.AttemptSucceeded}, Outcome{State: ci.AttemptSucceeded}},
		"engine went off": {fixedDisk{full: "it was full"}, Outcome{State: ci.AttemptLost, Reason: ci.ReasonDockerRestarted}, Outcome{State: ci.AttemptLost, Reason: ci.ReasonDockerRestarted}},
	} {
		w := &worker{sup: &Supervisor{deps: Deps{Disk: c.disk}}}
		got := c.in
		w.attributeToFullDisk(&got)
		if got.State != c.want.State || got.Reason != c.want.Reason || got.Message != c.want.Message {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
