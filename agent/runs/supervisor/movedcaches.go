package supervisor

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A process step has no mounts, and tools treat a link differently from a directory: npm ci replaces it, and Node
// resolves imports from its target. A working copy that the step has to itself therefore moves into its workspace.

// moveCachesIn leaves a cache that it cannot move, as on another file system, to be linked.
func moveCachesIn(e *Entry) {
	if executorOf(&e.Assignment.Step) != ci.ExecutorProcess {
		return
	}
	for _, c := range outermostFirst(e.Caches) {
		hasTwin := slices.ContainsFunc(e.Caches, func(other CacheLease) bool { return other.Source == c.Source && other.Target != c.Target })
		if c.Spec.OwnCopy() && filepath.IsLocal(c.Target) && !hasTwin {
			c.Moved = cacheMount(e, *c).MoveIn() == nil
		}
	}
}

// takeBackCaches reverses moveCachesIn, and leaves empty directories as mounts do. It can be repeated.
func (w *worker) takeBackCaches(e *Entry) {
	var emptied []CacheLease
	for _, c := range slices.Backward(outermostFirst(e.Caches)) {
		if !c.Moved {
			continue
		}
		err := cacheMount(e, *c).MoveOut()
		if err != nil { // the commit then reports a lost version
			w.logger.Warn("cannot take a cache out of its workspace", "path", c.Target, "error", err)
		}
		emptied = append(emptied, *c)
	}
	for _, c := range emptied {
		_ = cacheMount(e, c).CreateMountPoint() // the upload reports missing artifacts
	}
}

func outermostFirst(leases []CacheLease) (sorted []*CacheLease) {
	for i := range leases {
		sorted = append(sorted, &leases[i])
	}
	slices.SortFunc(sorted, func(a, b *CacheLease) int { return cmp.Compare(filepath.Clean(a.Target), filepath.Clean(b.Target)) })
	return sorted
}

// movedDirs returns the directories of the workspace that are caches.
func movedDirs(e *Entry) (dirs []string) {
	for _, c := range e.Caches {
		if c.Moved {
			dirs = append(dirs, filepath.Join(e.Workspace.Dir, c.Target))
		}
	}
	return dirs
}
