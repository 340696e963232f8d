package supervisor

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// Files that only the step's user can access go through Deps.TakeOver and Deps.RemoveAll, so the outputs and
// artifacts are read and the directory is deleted.
func TestFoldersOfAnotherUser(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(p *proc) {
			p.report("shut", "a=b")
			p.end(runtime.Exit{})
		})
		a := assignment()
		a.Step.Artifacts = []ci.ArtifactSpec{{Paths: []string{"app.tar"}}}
		w.set = []wire.Assignment{a}
		w.takeOver = func(_ context.Context, dirs ...string) error {
			if len(dirs) != 2 {
				t.Errorf("taken over: %q", dirs)
			}
			return errors.Join(
				os.Rename(filepath.Join(dirs[0], "shut"), filepath.Join(dirs[0], outputsName)),
				os.WriteFile(filepath.Join(dirs[1], "app.tar"), nil, 0o600),
			)
		}
		var removed []string
		w.removeAll = func(path string) error {
			removed = append(removed, path)
			return os.RemoveAll(path)
		}
		w.runAgent()
		w.checkClean()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded || len(r.Artifacts) != 1 || w.final(wire.PhaseExited).Outputs["a"] != "b" {
			t.Errorf("%+v", r)
		}
		if !slices.ContainsFunc(removed, func(path string) bool { return strings.HasSuffix(path, "01attempt") }) {
			t.Errorf("removed by who may: %q", removed)
		}
	})
}
