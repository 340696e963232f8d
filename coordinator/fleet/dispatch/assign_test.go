package dispatch

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestCacheAncestors(t *testing.T) {
	t.Parallel()
	remote := []ci.CacheSpec{{Key: "dist", Remote: true}}
	w := &ci.Workflow{Steps: []ci.Step{
		{ID: "build", Caches: remote},
		{ID: "docs", Caches: remote},
		{ID: "local", Caches: []ci.CacheSpec{{Key: "dist"}}, Needs: []string{"build"}},
		{ID: "test", Caches: remote, Needs: []string{"local"}},
		{ID: "report", Caches: remote, Finally: true},
	}}
	for step, want := range map[string][]string{
		"build":  nil,
		"local":  nil,
		"test":   {"build"},
		"report": {"build", "docs", "test"},
	} {
		got := cacheAncestors(w, w.Step(step))
		if !slices.Equal(got, want) {
			t.Errorf("step %s: got %v, want %v", step, got, want)
		}
	}
}

func TestUnsavedCachesOfLatestAttempts(t *testing.T) {
	t.Parallel()
	unsaved := func(ids ...string) *ci.Attempt { return &ci.Attempt{UnsavedCaches: ids} }
	r := &ci.Run{Steps: []*ci.StepRun{
		{ID: "retried", Attempts: []*ci.Attempt{unsaved("a"), unsaved()}},
		{ID: "skipped"},
		{ID: "build", Attempts: []*ci.Attempt{unsaved("b", "c")}},
		{ID: "parallel", Attempts: []*ci.Attempt{unsaved("d")}},
	}}
	got := unsavedCaches(r, []string{"retried", "skipped", "build"})
	if !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("got %v", got)
	}
}
