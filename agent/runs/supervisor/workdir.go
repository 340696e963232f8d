package supervisor

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// enterWorkdir makes a step start in its workdir, which must be a directory of the workspace. Without
// the check, an engine would create a missing one for root, or follow a symbolic link to anywhere.
func enterWorkdir(e *Entry, spec *runtime.Spec) error {
	dir := e.Assignment.Step.Workdir
	if dir == "" {
		return nil
	}
	root, err := os.OpenRoot(e.Workspace.Dir)
	if err != nil {
		return err
	}
	defer root.Close()
	switch info, err := root.Stat(dir); {
	case errors.Is(err, fs.ErrNotExist):
		return withReason(ci.ReasonInvalidPath, fmt.Errorf("workdir %s does not exist in the workspace", dir))
	case err != nil:
		return withReason(ci.ReasonInvalidPath, fmt.Errorf("cannot use workdir %s: %w", dir, err))
	case !info.IsDir():
		return withReason(ci.ReasonInvalidPath, fmt.Errorf("workdir %s is not a directory", dir))
	}
	spec.WorkDir = filepath.Join(seenAt(e), dir)
	return nil
}
