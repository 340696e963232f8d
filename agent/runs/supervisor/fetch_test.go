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
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/wire"
)

// Each slow part takes a minute.
type (
	slowWorkspaces struct {
		Workspaces
		dir string
	}
	slowCaches  struct{ Caches }
	slowRuntime struct{ runtime.Containers }
)

func (s slowWorkspaces) Prepare(context.Context, *wire.Assignment, *workspacefiles.Start, []ci.GitCredential, string, func(string)) (Workspace, error) {
	time.Sleep(time.Minute)
	return Workspace{Dir: s.dir}, os.WriteFile(filepath.Join(s.dir, "file"), []byte("committed"), 0o644)
}

func (slowCaches) Acquire(_ context.Context, a *wire.Assignment, _ string, _ func(string)) ([]CacheLease, error) {
	time.Sleep(time.Minute)
	return []CacheLease{{Target: a.Step.Caches[0].Path}}, nil
}

func (slowCaches) Commit(context.Context, ci.AttemptID, caches.Ending, func(string)) []ci.CacheResult {
	return nil
}

func (slowCaches) Release(ci.AttemptID, bool) {}

func (slowRuntime) PullAhead(_, _ context.Context, _ runtime.Spec) error {
	time.Sleep(time.Minute)
	return nil
}

// inputStore calls restore in place of a download.
type inputStore struct {
	Store
	restore func(dir string) ([]string, error)
}

func (s inputStore) Inputs(_ context.Context, _ time.Duration, _ []ci.Input, dir string, _ func(string)) ([]string, error) {
	return s.restore(dir)
}

func slowInputs(dir string) ([]string, error) {
	time.Sleep(time.Minute - time.Second)
	_, err := os.Stat(filepath.Join(dir, ".git")) // the real download protects only a checkout that it can see
	if err != nil {
		return nil, err
	}
	return []string{"file"}, os.WriteFile(filepath.Join(dir, "file"), []byte("built"), 0o644)
}

func TestPreparationIsConcurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deps := Deps{Dir: t.TempDir(), Workspaces: slowWorkspaces{dir: t.TempDir()}, Caches: slowCaches{}, Store: inputStore{restore: slowInputs}}
		e := Entry{Assignment: assignment()}
		e.Assignment.Source.Repo = "https://git.example.com/app"
		e.Assignment.Step.Inputs = []ci.Input{{Step: "build"}}
		e.Assignment.Step.Executor = ci.ExecutorDocker
		deps.Containers = slowRuntime{}
		w := &worker{id: e.Assignment.Attempt, sup: &Supervisor{deps: deps}}

		began := time.Now()
		err := w.fetchAll(t.Context(), &e, &ci.Credentials{}, func(string) {})
		if err != nil || time.Since(began) != time.Minute || e.Caches[0].Target != "/c" {
			t.Fatalf("after %s of virtual time: caches %v, %v", time.Since(began), e.Caches, err)
		}
		text, _ := os.ReadFile(filepath.Join(e.Workspace.Dir, "file"))
		if string(text) != "built" {
			t.Errorf("an input that arrived first did not replace the committed file: %q", text)
		}
	})
}

func TestCachesWaitOnlyForTheirKeys(t *testing.T) {
	const hashed = "k-{{hash:go.sum}}" // as the coordinator renders it
	for name, c := range map[string]struct {
		caches []ci.CacheSpec
		late   []int
	}{
		"key":             {[]ci.CacheSpec{{Key: "a", Mode: "exclusive"}, {Key: hashed}}, []int{1}},
		"restore prefix":  {[]ci.CacheSpec{{Key: "a", Restore: []string{hashed}}}, []int{0}},
		"exclusive locks": {[]ci.CacheSpec{{Key: "a", Mode: "exclusive"}, {Key: "b"}, {Key: hashed, Mode: "exclusive"}}, []int{0, 2}},
	} {
		_, late := splitCaches(c.caches)
		if !slices.Equal(late, c.late) {
			t.Errorf("%s: caches %v wait, want %v", name, late, c.late)
		}
	}
}

func TestInputsHaveTimesOfTheirOwn(t *testing.T) {
	t.Parallel()
	names := []string{"1.0", "2.0"}
	inputs := func(dir string) (_ []string, err error) {
		for _, name := range names {
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o644))
		}
		return names, err
	}
	synctest.Test(t, func(t *testing.T) {
		deps := Deps{Dir: t.TempDir(), Workspaces: slowWorkspaces{dir: t.TempDir()}, Store: inputStore{restore: inputs}}
		e := Entry{Assignment: assignment()}
		e.Assignment.Source.Repo = "https://git.example.com/app"
		e.Assignment.Step.Inputs = []ci.Input{{Step: "build"}}
		w := &worker{id: e.Assignment.Attempt, sup: &Supervisor{deps: deps}}
		err := w.fillWorkspace(t.Context(), &e, &ci.Credentials{}, func(string) {})
		first, firstErr := os.Stat(filepath.Join(e.Workspace.Dir, names[0]))
		second, secondErr := os.Stat(filepath.Join(e.Workspace.Dir, names[1]))
		err = errors.Join(err, firstErr, secondErr)
		if err != nil {
			t.Fatal(err)
		}
		if first.ModTime().Equal(second.ModTime()) {
			t.Errorf("both inputs have the time %s", first.ModTime())
		}
	})
}

func TestPlanThatDoesNotDecodeRejectsTheAttempt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(*proc) { t.Error("user code ran") })
		w.set = []wire.Assignment{assignment(func(a *wire.Assignment) {
			a.Step.Workspace = ci.WorkspaceIncremental
			a.Inheritance = &ci.Inheritance{Workspace: []byte("{")}
		})}
		w.runAgent()
		w.checkClean()
		r := w.final(wire.PhaseRejected)
		if r.Reason != ci.ReasonInfra || !strings.Contains(r.Message, "cannot decode the plan of the workspace") {
			t.Errorf("%+v", r)
		}
	})
}
