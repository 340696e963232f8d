package supervisor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/wire"
)

// uploadingCaches calls save in place of an upload.
type uploadingCaches struct {
	Caches
	save func()
}

func (c uploadingCaches) Save(context.Context, ci.AttemptID, func(string)) { c.save() }

// committingCaches leaves a version, and records how the attempt has ended.
type committingCaches struct {
	uploadingCaches
	ending *caches.Ending
}

func (c committingCaches) Commit(_ context.Context, _ ci.AttemptID, how caches.Ending, _ func(string)) []ci.CacheResult {
	*c.ending = how
	return []ci.CacheResult{{Version: "v1"}}
}

func TestReportsNameVersionsBeforeTheirUpload(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		code int
		want caches.Ending
	}{
		"passed": {0, caches.Passed},
		"failed": {1, caches.Failed},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, exits(c.code))
				w.set = []wire.Assignment{assignment(func(a *wire.Assignment) {
					a.Step.Caches[0].Remote = true
					a.Inheritance = &ci.Inheritance{Followed: true}
				})}
				save := func() {
					time.Sleep(time.Minute)
					w.mu.Lock()
					defer w.mu.Unlock()
					if len(w.reports) == 0 {
						t.Error("the outcome has waited for the upload")
					}
				}
				var ending caches.Ending
				w.adjust = func(d *Deps) { d.Caches = committingCaches{uploadingCaches{d.Caches, save}, &ending} }
				w.runAgent()
				w.checkClean()
				if ending != c.want || len(w.reports[0].Caches) != 1 {
					t.Errorf("committed as %d, want %d; reports: %+v", ending, c.want, w.reports)
				}
			})
		})
	}
}
