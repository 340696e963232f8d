package inherit

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestToRepeat(t *testing.T) {
	t.Parallel()
	// test has failed for the lack of the version of build.
	for name, c := range map[string]struct {
		change func(*ci.Run)
		want   string
	}{
		"the producer": {func(*ci.Run) {}, "build"},
		"another failure": {func(r *ci.Run) {
			r.Step("test").Last().Reason = ci.ReasonFilesUnavailable
		}, ""},
		"what the producer needs from the same host": {func(r *ci.Run) {
			r.Step("install").Last().Agent = "build"
		}, "build install"},
		"a step that has passed the version on": {func(r *ci.Run) {
			r.Step("test").Last().Caches[0].Missing = "install"
			r.Step("build").Last().Caches[0] = r.Step("lint").Last().Caches[0]
		}, "build install lint"},
		"a step without the cache between them": {func(r *ci.Run) {
			r.Workflow.Step("lint").Needs = []string{"build"}
			r.Workflow.Step("lint").Caches = nil
			r.Step("lint").Last().Caches = nil
		}, "build lint"},
		"no shared cache of the producer": {func(r *ci.Run) {
			r.Step("install").Last().Agent = "build"
			r.Workflow.Step("build").Caches[0].Mode = ci.CacheShared
		}, "build"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := diamond()
			for i, s := range r.Steps {
				r.Workflow.Steps[i].Caches[0].Mode = ci.CacheSnapshot
				s.Last().Caches[0].Path = "deps"
			}
			r.Step("test").State = ci.StepFailed
			*r.Step("test").Last() = ci.Attempt{Fence: 40, Reason: ci.ReasonFilesLost, Caches: []ci.CacheResult{{Name: "deps", Missing: "build"}}}
			c.change(r)
			var got []string
			for _, i := range ToRepeat(r, []int{0}) {
				got = append(got, r.Steps[i].ID)
			}
			slices.Sort(got)
			if strings.Join(got, " ") != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
