package supervisor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// An unavailable bucket does not block a run forever. The attempt finishes with an incomplete upload after
// the deadline, which includes the agent's downtime.
func TestUploadDeadline(t *testing.T) {
	t.Parallel()
	const limit = 24 * time.Hour
	keep := func(a *wire.Assignment) { a.Step.Artifacts = []ci.ArtifactSpec{{Paths: []string{"out"}}} }
	for name, tt := range map[string]struct {
		step          func(a *wire.Assignment)
		downtime      time.Duration // the agent is killed after an hour, and restarted this much later
		reboot        bool
		heals         bool // the bucket recovers while the agent is down
		partialOutage bool // the bucket accepts other uploads
		want          ci.AttemptState
		reason        ci.Reason
		took          time.Duration // from the end of the step
	}{
		"the log is missing":         {want: ci.AttemptSucceeded, took: limit},
		"artifacts are missing":      {step: keep, want: ci.AttemptFailed, reason: ci.ReasonArtifactUpload, took: limit},
		"refused among others":       {partialOutage: true, want: ci.AttemptSucceeded, took: 2 * limit},
		"over a restart":             {downtime: time.Hour, want: ci.AttemptSucceeded, took: limit},
		"back after it":              {downtime: 2 * limit, want: ci.AttemptSucceeded, took: time.Hour + 2*limit + minUploadOutage},
		"back after it, bucket well": {step: keep, downtime: 2 * limit, heals: true, want: ci.AttemptSucceeded, took: time.Hour + 2*limit},
		"from another boot on":       {downtime: time.Hour, reboot: true, want: ci.AttemptSucceeded, took: 2*time.Hour + limit - time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, func(p *proc) {
					if err := os.WriteFile(filepath.Join(p.rt.w.dir, "work", "01attempt", "out"), []byte("made"), 0o600); err != nil {
						t.Error(err)
					}
					exits(0)(p)
				})
				w.deadline, w.partialOutage = limit, tt.partialOutage
				a := assignment()
				if tt.step != nil {
					tt.step(&a)
				}
				w.set = []wire.Assignment{a}
				w.bucket.Down(true)
				if tt.downtime > 0 {
					w.programs.Go("kill", func(contextT) {
						time.Sleep(time.Hour)
						w.mu.Lock()
						defer w.mu.Unlock()
						w.kill()
					})
					if !w.runAgent() {
						t.Fatal("the agent was not killed")
					}
					time.Sleep(tt.downtime)
					w.bucket.Down(!tt.heals)
					if tt.reboot {
						w.boot, w.booted = "boot-2", time.Now()
					}
				}
				w.runAgent()
				w.checkClean()
				r := w.final(wire.PhaseFinal)
				if r.Outcome != tt.want || r.Reason != tt.reason || r.Log.Truncated == tt.heals || !tt.heals && r.Log.Chunks != 0 {
					t.Errorf("%+v", r)
				}
				if tt.reason != "" && !strings.Contains(r.Message, "upload_deadline") {
					t.Errorf("it says %q", r.Message)
				}
				if took := time.Since(w.began); took < tt.took || took > tt.took+time.Minute {
					t.Errorf("it took %s, want %s", took, tt.took)
				}
			})
		})
	}
}
