package workspacefiles

import (
	"context"
	"fmt"
	"path"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// difference is what separates a workspace from its checkout.
type difference struct {
	// Moved has the outermost new and changed paths, and Removed the outermost sources that are missing.
	Moved, Removed []string
	// Dirs has the directories that have changed or lead to a moved path, outermost first.
	Dirs []directory
}

// Leaving describes the end of a step.
type Leaving struct {
	// MountPoints are the paths of the caches in the workspace, which are no part of it.
	MountPoints []string
	// Repository is the directory of the checkout in the workspace. It is empty if no later run gets any files.
	Repository string
	// Save is called while the workspace is still complete, with the time at which the step got it.
	Save func(since time.Time) error
	Warn func(string)
	// Masked has the values of `slipway step mask`, and Seed is that of the attempt's caches.
	Masked []string
	Seed   string
	// Offer, if set, is called once the difference has left the workspace.
	Offer func(*Unchanged)
}

// Leave moves all that differs from the checkout to the working copy, once the step has ended. It can be repeated.
func (w Workspace) Leave(ctx context.Context, how Leaving) (Doubts, error) {
	s, err := readState(w.statePath())
	if err == nil && s.Left == nil {
		err = w.compare(ctx, s, how)
	}
	if err != nil {
		return Doubts{}, err
	}
	if CheckLeft(w.Copy) == nil {
		return s.Doubts, nil
	}
	err = w.open(func(m mover) error {
		err := m.moveRepositoryOut(&s.Repository)
		if err != nil {
			return err
		}
		return m.moveOut(s.Left)
	})
	if err == nil && how.Offer != nil {
		how.Offer(&Unchanged{s})
	}
	return s.Doubts, err
}

// describeEnd adds the masks, the artifacts, the edits and the repository's changes to the state.
func (w Workspace) describeEnd(ctx context.Context, c *comparer, how Leaving) (err error) {
	s := c.state
	s.Masks, err = w.Masks.with(how.Seed, how.Masked)
	if err != nil {
		return err
	}
	var present map[string]bool
	present, s.Artifacts, err = w.findArtifacts(ctx, s)
	if err != nil {
		return err
	}
	s.Edits, err = c.edits()
	if err != nil {
		return err
	}
	err = w.open(func(m mover) error {
		left, err := m.listRepository(ctx, &s.Repository)
		s.Repository.record(left, w.Attempt, s.Step)
		m.addStaged(ctx, s, c.index)
		return err
	})
	if s.Expected != nil {
		s.Doubts.Edited = editedFile(s.Expected.Edits, s.Edits, s.incrementalPaths())
		s.Doubts.Skipped = skippedArtifact(s.Expected.Artifacts, s.Artifacts, present, s.Expected.AddedSource)
	}
	return err
}

// compare completes and stores the state.
func (w Workspace) compare(ctx context.Context, s *state, how Leaving) error {
	err := how.Save(time.Unix(0, s.Since))
	if err != nil {
		return err
	}
	c := &comparer{
		scanner: newScanner(w.Dir), state: s, index: indexOf(s.Sources), found: make([]bool, len(s.Sources)),
		mountPoints: setOf(how.MountPoints), aboveMounts: map[string]bool{},
	}
	defer c.close()
	for _, name := range how.MountPoints {
		for up := path.Dir(name); up != "."; up = path.Dir(up) {
			c.aboveMounts[up] = true
		}
	}
	err = c.visit(ctx, ".")
	if err != nil {
		return err
	}
	c.noteMissing()
	err = w.describeEnd(ctx, c, how)
	if err != nil {
		return err
	}
	s.Left = &c.difference
	if how.Repository != "" {
		s.Ignored, err = c.ignored(ctx, how.Repository, w.Copy, c.added)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		how.Warn(fmt.Sprintf("later runs get none of this step's files, because git cannot list the ignored ones: %v", err))
	}
	return w.writeState(s)
}

type comparer struct {
	*scanner
	difference
	state                    *state
	index                    map[string]int
	found                    []bool // for each source, whether the workspace has an entry of its kind
	mountPoints, aboveMounts map[string]bool
	added                    []string // those of Moved that are no sources
}

func (c *comparer) visit(ctx context.Context, name string) error {
	st, err := c.stat(name)
	if err != nil {
		return err
	}
	at, isSource := c.index[name]
	sameKind := isSource && c.state.Sources[at].Mode&unix.S_IFMT == st.Mode&unix.S_IFMT
	if sameKind {
		c.found[at] = true
	}
	switch {
	case !isDir(st.Mode) && !isFile(st.Mode) && !isLink(st.Mode): // sockets, pipes and devices are useless to another step
	case c.mountPoints[name] && !sameKind && c.isPlaceholder(name, &st):
	case isDir(st.Mode) && sameKind:
		changed := st.Mtim.Nano() != c.state.timeOf(at) || !c.state.Sources[at].allowsMode(st.Mode)
		return c.visitDir(ctx, name, &st, changed || name == ".")
	case isDir(st.Mode) && c.aboveMounts[name]:
		return c.visitDir(ctx, name, &st, true)
	case sameKind:
		return c.compareSource(at, &st)
	default:
		c.Moved = append(c.Moved, name)
		if !isSource {
			c.added = append(c.added, name)
		}
	}
	return nil
}

// isPlaceholder reports whether a path has only what the runtime has created for a cache.
func (c *comparer) isPlaceholder(name string, st *unix.Stat_t) bool {
	if !isDir(st.Mode) {
		return isLink(st.Mode)
	}
	names, err := c.list(name)
	return err == nil && len(names) == 0
}

func (c *comparer) visitDir(ctx context.Context, name string, st *unix.Stat_t, changed bool) error {
	names, err := c.list(name)
	if err != nil {
		return err
	}
	dirs := len(c.Dirs)
	moved := len(c.Moved)
	c.Dirs = append(c.Dirs, directory{Path: name, Mode: st.Mode, Modified: st.Mtim.Nano()})
	at, isSource := c.index[name]
	hasGit := isSource && !c.state.Sources[at].NoGit
	for _, child := range names {
		if child == gitDir && hasGit {
			continue
		}
		err = c.visit(ctx, path.Join(name, child))
		if err != nil {
			return err
		}
	}
	if !changed && len(c.Dirs) == dirs+1 && len(c.Moved) == moved {
		c.Dirs = slices.Delete(c.Dirs, dirs, dirs+1)
	}
	return context.Cause(ctx)
}

// compareSource reads a file only if its size and time are unchanged, and its inode is not.
func (c *comparer) compareSource(at int, st *unix.Stat_t) error {
	s := &c.state.Sources[at]
	s.Dirty = st.Size != s.Size || st.Mtim.Nano() != c.state.timeOf(at)
	if !s.Dirty && (s.Replaced || st.Ctim.Nano() >= c.state.Since) {
		sum, err := c.sum(s.Path, st.Mode)
		if err != nil {
			return err
		}
		s.Dirty = sum != s.Sum
	}
	if s.Dirty || !s.allowsMode(st.Mode) {
		c.Moved = append(c.Moved, s.Path)
	}
	return nil
}

func (c *comparer) noteMissing() {
	for i := range c.state.Sources {
		s := &c.state.Sources[i]
		if c.found[i] {
			continue
		}
		s.Dirty = true
		if c.found[c.index[path.Dir(s.Path)]] {
			c.Removed = append(c.Removed, s.Path)
		}
	}
}
