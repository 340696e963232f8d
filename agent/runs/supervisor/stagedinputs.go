package supervisor

import (
	"context"
	"errors"
	"os"
	"path"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/wire"
)

// stagingDir holds the inputs until the checkout has finished, because they replace its files.
func (w *worker) stagingDir() string { return filepath.Join(w.dir(), "inputs") }

func (w *worker) stageInputs(ctx context.Context, a *wire.Assignment, logLine func(string)) error {
	// The empty .git marks the destination as a checkout, whose history the inputs must not replace.
	err := errors.Join(os.RemoveAll(w.stagingDir()), os.MkdirAll(filepath.Join(w.stagingDir(), ".git"), 0o755))
	if err != nil {
		return err
	}
	return w.restoreInputs(ctx, a, w.stagingDir(), logLine)
}

func (w *worker) dropStagedInputs() {
	_ = os.RemoveAll(w.stagingDir()) // otherwise it is deleted with the attempt's directory
}

// moveAll moves files and links to the same paths in another directory. No link leads it out of either.
func moveAll(fromDir, toDir string, names []string) error {
	from, err := os.OpenRoot(fromDir)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.OpenRoot(toDir)
	if err != nil {
		return err
	}
	defer to.Close()
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		err = move(from, to, path.Dir(name), path.Base(name))
		if err != nil {
			return err
		}
	}
	return nil
}

func move(from, to *os.Root, dir, base string) error {
	err := to.MkdirAll(dir, 0o755)
	if err != nil {
		return err
	}
	source, err := from.Open(dir)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := to.Open(dir)
	if err != nil {
		return err
	}
	defer target.Close()
	return unix.Renameat(int(source.Fd()), base, int(target.Fd()), base)
}
