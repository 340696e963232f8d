package supervisor

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// writesArtifact is a program that creates the file "out".
func writesArtifact(p *proc) {
	if err := os.WriteFile(filepath.Join(p.rt.w.dir, "work", "01attempt", "out"), []byte("made"), 0o600); err != nil {
		p.rt.w.t.Error(err)
	}
	p.end(runtime.Exit{})
}

func withArtifact(a *wire.Assignment) { a.Step.Artifacts = []ci.ArtifactSpec{{Paths: []string{"out"}}} }

// While the bucket is unavailable, the workspace is released once the artifacts are uploaded and the
// container is removed.
func TestVacate(t *testing.T) {
	t.Parallel()
	const outage = time.Hour
	for name, tt := range map[string]struct {
		step  func(a *wire.Assignment)
		world func(w *fixture)
		freed time.Duration
	}{
		"nothing to keep":        {world: func(w *fixture) { w.bucket.Down(true) }, freed: earlyReleaseDelay},
		"artifacts are kept":     {step: withArtifact, world: func(w *fixture) { w.failsLater = true }, freed: earlyReleaseDelay},
		"artifacts are not kept": {step: withArtifact, world: func(w *fixture) { w.bucket.Down(true) }, freed: outage},
		"the container stays":    {world: func(w *fixture) { w.bucket.Down(true); w.rt.stuck = true }, freed: removeWait},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := scenario{program: writesArtifact, step: tt.step, setup: tt.world, during: func(w *fixture) {
					time.Sleep(outage)
					w.bucket.Down(false)
				}}.start(t)
				if w.runAgent() {
					t.Fatal("the agent died")
				}
				if freed := w.freed.Sub(w.began); freed < tt.freed || freed > tt.freed+time.Minute {
					t.Errorf("the workspace went after %s, want %s", freed, tt.freed)
				}
				if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded || len(r.Artifacts) != len(w.set[0].Step.Artifacts) {
					t.Errorf("%+v", r)
				}
			})
		})
	}
}

// An agent that is killed during an early release neither loses the artifacts nor collects them again.
func TestKilledWhileVacating(t *testing.T) {
	t.Parallel()
	c := scenario{
		program: writesArtifact, step: withArtifact, setup: func(w *fixture) { w.failsLater = true },
		during: func(w *fixture) { time.Sleep(3 * earlyReleaseDelay); w.bucket.Down(false) },
		want:   Outcome{State: ci.AttemptSucceeded, Exited: true},
	}
	calls := c.calls(t)
	if free := slices.Index(calls, "Release"); free < 0 || free > slices.Index(calls, "PutStatus") {
		t.Fatalf("the workspace is not given back before the end of the upload: %v", calls)
	}
	for n := range calls {
		for _, after := range []bool{false, true} {
			c.killed(t, n, after, calls[n])
		}
	}
}

// adoptionRecorder records the order in which workspaces are adopted.
type adoptionRecorder struct {
	Workspaces
	ids []ci.AttemptID
}

func (a *adoptionRecorder) Adopt(id ci.AttemptID, _ Workspace) { a.ids = append(a.ids, id) }

// If a shipped attempt and a newer one have the same workspace in the journal, the newer one gets it.
func TestAdoptedByTheNext(t *testing.T) {
	t.Parallel()
	w := newFixture(t, exits(0))
	d, work := w.deps(), &adoptionRecorder{}
	d.Workspaces = work
	j, err := OpenJournal(filepath.Join(d.Dir, "journal"), d.Log)
	if err != nil {
		t.Fatal(err)
	}
	for id, stage := range map[ci.AttemptID]Stage{"01": StageStarted, "02": StageShipped, "03": StageEnded} {
		e := Entry{Assignment: assignment(func(a *wire.Assignment) { a.Attempt = id }), Stage: stage, Workspace: Workspace{Dir: "workspace"}}
		if err := j.Put(&e); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := New(d); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(work.ids, []ci.AttemptID{"02", "01", "03"}) {
		t.Errorf("adopted in the order %v", work.ids)
	}
}
