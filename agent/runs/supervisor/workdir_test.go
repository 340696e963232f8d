package supervisor

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestWorkdirIsADirectoryOfTheWorkspace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	if err := errors.Join(os.MkdirAll(in("a/b"), 0o755), os.WriteFile(in("file"), nil, 0o644),
		os.Symlink("a/b", in("inside")), os.Symlink(t.TempDir(), in("outside")), os.Symlink("..", in("up"))); err != nil {
		t.Fatal(err)
	}
	for workdir, problem := range map[string]string{
		"a/b": "", "inside": "", "missing": "does not exist", "file": "is not a directory",
		"outside": "escapes", "up": "escapes", "..": "escapes",
	} {
		e, spec := &Entry{}, runtime.Spec{}
		e.Workspace.Dir, e.Assignment.Step.Workdir = dir, workdir
		switch err := enterWorkdir(e, &spec); {
		case problem == "" && (err != nil || spec.WorkDir != in(workdir)):
			t.Errorf("%s: starts in %q, %v", workdir, spec.WorkDir, err)
		case problem != "" && (err == nil || reasonOf(err) != ci.ReasonInvalidPath || !strings.Contains(err.Error(), problem)):
			t.Errorf("%s: got %v, want %q", workdir, err, problem)
		}
	}
}
