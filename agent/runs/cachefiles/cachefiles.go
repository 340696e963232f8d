// Package cachefiles copies inputs and artifacts between a workspace and a cache that is mounted in it.
// Steps write to both directories, so no link may lead out of either.
package cachefiles

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/fileset"
	"github.com/slipway-ci/slipway/shared/base/glob"
)

// Mount is a cache below a workspace.
type Mount struct {
	Workspace string
	Dir       string // the clean mount point, relative to Workspace
	Source    string // the cache's directory on the host
}

func (m Mount) open(use func(workspace, cache *os.Root) error) error {
	workspace, err := os.OpenRoot(m.Workspace)
	if err != nil {
		return err
	}
	defer workspace.Close()
	cache, err := os.OpenRoot(m.Source)
	if err != nil {
		return err
	}
	defer cache.Close()
	return use(workspace, cache)
}

// CopyIn copies files and links below Dir to the cache. names are relative to the workspace.
func (m Mount) CopyIn(ctx context.Context, names []string) error {
	return m.open(func(workspace, cache *os.Root) error {
		for _, name := range names {
			err := entry{cache, strings.TrimPrefix(name, m.Dir+"/")}.copyFrom(ctx, entry{workspace, name})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// RemoveHidden deletes what CopyIn has copied, and the directories that become empty.
func (m Mount) RemoveHidden(names []string) error {
	return m.open(func(workspace, _ *os.Root) error {
		for _, name := range names {
			err := workspace.Remove(name)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			for dir := path.Dir(name); err == nil && dir != m.Dir; dir = path.Dir(dir) {
				err = workspace.Remove(dir)
			}
		}
		return nil
	})
}

// CopyOut copies the files that lists of patterns select to Dir, once the step has ended.
// Only patterns that name the cache's directory count.
func (m Mount) CopyOut(ctx context.Context, lists [][]string, warn func(string)) error {
	lists = m.within(lists)
	if len(lists) == 0 {
		return nil
	}
	return m.open(func(workspace, cache *os.Root) error {
		info, err := workspace.Lstat(m.Dir)
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the step has deleted it
		}
		if err != nil {
			return err
		}
		if info.IsDir() {
			return copyMatches(ctx, cache, lists, entry{workspace, m.Dir}, warn)
		}
		target, _ := workspace.Readlink(m.Dir)
		if target != m.Source {
			return nil // the step has replaced it
		}
		// A process step's link stays until the copy is complete, so that a restarted agent repeats it.
		part := m.Dir + ".slipway-part"
		err = workspace.MkdirAll(part, 0o755)
		if err == nil {
			err = copyMatches(ctx, cache, lists, entry{workspace, part}, warn)
		}
		if err != nil {
			return errors.Join(err, workspace.RemoveAll(part))
		}
		return errors.Join(workspace.Remove(m.Dir), workspace.Rename(part, m.Dir))
	})
}

// within returns the lists that select files of the cache, with patterns relative to it.
func (m Mount) within(lists [][]string) (inner [][]string) {
	for _, patterns := range lists {
		var list []string
		for _, pattern := range patterns {
			text, excludes := strings.CutPrefix(pattern, "!")
			rest, ok := m.cut(text)
			switch {
			case ok && excludes:
				list = append(list, "!"+rest)
			case ok:
				list = append(list, "./"+rest)
			}
		}
		if slices.ContainsFunc(list, func(p string) bool { return !strings.HasPrefix(p, "!") }) {
			inner = append(inner, list)
		}
	}
	return inner
}

// cut returns what follows the cache's directory in a pattern such as target/app or **/target/*.jar.
func (m Mount) cut(pattern string) (rest string, ok bool) {
	parts := strings.Split(path.Clean(pattern), "/")
	for i, part := range parts {
		if part == path.Base(m.Dir) && glob.Compile(path.Join(parts[:i+1]...)).Match(m.Dir) {
			return path.Clean(path.Join(parts[i+1:]...)), true
		}
	}
	return "", false
}

func copyMatches(ctx context.Context, cache *os.Root, lists [][]string, to entry, warn func(string)) error {
	for _, patterns := range lists {
		set, err := fileset.Find(ctx, cache, patterns, func(line string) {
			if !strings.HasSuffix(line, " no file") { // the upload reports unused patterns
				warn("artifacts: in a cache, " + line)
			}
		})
		if err != nil {
			return err
		}
		for _, f := range set.Files {
			err = to.join(f.Path).copyFrom(ctx, entry{cache, f.Source})
			if err != nil {
				return err
			}
		}
		for _, l := range set.Links {
			target, _ := filepath.Rel(path.Dir(l.Path), l.Target) // both are below the cache
			err = to.join(l.Path).link(target)
			if err != nil {
				return err
			}
		}
	}
	return nil
}
