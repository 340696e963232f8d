package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// mountRoots returns the attempt's directories, in which a mount can be emulated by a symlink.
// Other host paths are never modified.
func mountRoots(s runtime.Spec) []string {
	var out []string
	for _, dir := range []string{s.Dir, s.WorkDir} {
		if filepath.IsAbs(dir) && filepath.Clean(dir) != "/" {
			out = append(out, filepath.Clean(dir))
		}
	}
	for _, m := range s.Mounts {
		if m.Source == m.Target && !m.ReadOnly && filepath.Clean(m.Target) != "/" {
			out = append(out, filepath.Clean(m.Target))
		}
	}
	return out
}

// findMountRoot splits target into the mount root that contains it and a relative path.
func findMountRoot(s runtime.Spec, target string) (root, rest string, ok bool) {
	for _, a := range mountRoots(s) {
		if below, found := strings.CutPrefix(filepath.Clean(target), a+"/"); found {
			return a, below, true
		}
	}
	return "", "", false
}

// symlinkMounts returns the mounts whose source and target differ.
func symlinkMounts(s runtime.Spec) []runtime.Mount {
	return slices.DeleteFunc(slices.Clone(s.Mounts), func(m runtime.Mount) bool { return m.Source == m.Target })
}

// checkMounts rejects targets outside the mount roots, before anything is created.
func checkMounts(s runtime.Spec) error {
	for _, m := range symlinkMounts(s) {
		if _, _, ok := findMountRoot(s, m.Target); !ok {
			return problem(ci.ReasonCache, "cannot mount %s at %s: a process step can only mount below its workspace; "+
				"give a path relative to it, or run the step in an image", m.Source, m.Target)
		}
	}
	return nil
}

// createSymlinks creates the mounts. It runs in Start, because the workspace may not have its files
// earlier.
func createSymlinks(s runtime.Spec) error {
	hidden := slices.Clone(s.Shared) // some are in the workspace itself
	for _, m := range symlinkMounts(s) {
		if err := createSymlink(s, m); err != nil {
			return &runtime.Problem{Reason: ci.ReasonCache, Err: fmt.Errorf("cannot mount at %s: %w", m.Target, err)}
		}
		hidden = append(hidden, m.Target)
	}
	for _, path := range hidden {
		for _, dir := range slices.Compact(mountRoots(s)) {
			_ = excludeFromGit(dir, path) // it need not be a repository
		}
	}
	return nil
}

func createSymlink(s runtime.Spec, m runtime.Mount) (err error) {
	dir, rest, ok := findMountRoot(s, m.Target)
	if !ok {
		return errors.New("a process step can only mount below its workspace")
	}
	// os.Root keeps a symlink in the checkout from leading outside of it.
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	if parent := filepath.Dir(rest); parent != "." {
		if err := root.MkdirAll(parent, 0o755); err != nil {
			return err
		}
	}
	if to, err := root.Readlink(rest); err == nil && to == m.Source {
		return nil
	}
	// Replace a file, symlink or empty directory, as a mount would hide it. A directory with
	// contents is an error.
	if err := root.Remove(rest); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the path already exists in the workspace: %w", err)
	}
	return root.Symlink(m.Source, rest)
}
