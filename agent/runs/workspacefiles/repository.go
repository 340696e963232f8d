package workspacefiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/zeebo/xxh3"

	"github.com/slipway-ci/slipway/agent/runs/scratchgit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The checkout's .git directory differs between hosts, so only what steps have changed in it travels. The agent moves
// those files, and never runs git in a repository that a step has written to.

// repository describes the checkout's .git directory. It is part of state.
type repository struct {
	// Dir is its path in the workspace. It is empty for a checkout without a repository.
	Dir string
	// Found has the entries with which the step has started, and Changes has those that differ from a new checkout.
	// The keys are paths below Dir.
	Found   map[string]gitEntry
	Changes map[string]gitChange
	// Attempts has the attempts whose changes are included.
	Attempts []ci.AttemptID
}

type gitEntry struct {
	IsDir          bool
	Inode          uint64
	Modified, Size int64
	Digest         string // if isGuarded
}

// gitChange is the last change of an entry.
type gitChange struct {
	Attempt ci.AttemptID
	Step    string
	// Removed means that the checkout's entry is deleted. IsDir means that an empty directory is created after that.
	Removed, IsDir bool
	Digest         string
}

func (c gitChange) hasFile() bool { return !c.Removed && !c.IsDir }

// storedAt returns the path of the changed file in a working copy.
func (c gitChange) storedAt(name string) string {
	return path.Join(repositoryDir, string(c.Attempt), name)
}

const indexFile = "index"

// isGuarded reports whether parallel steps must agree on a file. They may have fetched the origin's branches at different times.
func isGuarded(name string) bool {
	isLocalRef := strings.HasPrefix(name, "refs/") && !strings.HasPrefix(name, "refs/remotes/")
	return isLocalRef || name == "HEAD" || name == indexFile || name == "packed-refs"
}

// ErrGitConflict means that parallel steps have left different commits, refs or staged files.
var ErrGitConflict = errors.New("let one step follow the other, or set workspace: fresh on one")

// follow adds the changes of an ancestor. Of two parallel changes to a file that is not guarded, the later in order wins.
func (r *repository) follow(ancestor *repository, order []ci.AttemptID) error {
	for _, name := range slices.Sorted(maps.Keys(ancestor.Changes)) {
		theirs := ancestor.Changes[name]
		ours, changed := r.Changes[name]
		switch {
		case slices.Contains(r.Attempts, theirs.Attempt):
		case !changed || slices.Contains(ancestor.Attempts, ours.Attempt):
			r.Changes[name] = theirs
		case ours.Digest != theirs.Digest:
			return fmt.Errorf("the parallel steps %s and %s disagree on %s; %w", ours.Step, theirs.Step, path.Join(r.Dir, name), ErrGitConflict)
		case slices.Index(order, theirs.Attempt) > slices.Index(order, ours.Attempt):
			r.Changes[name] = theirs
		}
	}
	r.Attempts = slices.Compact(slices.Sorted(slices.Values(append(r.Attempts, ancestor.Attempts...))))
	return nil
}

// record adds the changes of a step that has ended with some entries.
func (r *repository) record(left map[string]gitEntry, attempt ci.AttemptID, step string) {
	if r.Changes == nil { // gob omits an empty map
		r.Changes = map[string]gitChange{}
	}
	for name, entry := range left {
		found, existed := r.Found[name]
		sameContent := entry.Digest != "" && entry.Digest == found.Digest
		if entry == found || sameContent {
			continue
		}
		replacesFile := existed || r.Changes[name].Removed
		r.Changes[name] = gitChange{Attempt: attempt, Step: step, Removed: entry.IsDir && replacesFile, IsDir: entry.IsDir, Digest: entry.Digest}
	}
	for name := range r.Found {
		_, remains := left[name]
		if !remains {
			r.Changes[name] = gitChange{Attempt: attempt, Step: step, Removed: true}
		}
	}
	r.Attempts = append(r.Attempts, attempt)
	r.Found = nil
}

// listRepository returns the entries that the repository has now.
func (m mover) listRepository(ctx context.Context, r *repository) (map[string]gitEntry, error) {
	entries := map[string]gitEntry{}
	info, err := m.workspace.Lstat(r.Dir)
	if r.Dir == "" || err != nil || !info.IsDir() {
		return entries, nil //nolint:nilerr // the step has deleted or replaced it
	}
	dir, err := m.workspace.OpenRoot(r.Dir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return entries, fs.WalkDir(dir.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			entries[name] = gitEntry{IsDir: true}
		}
		if !d.Type().IsRegular() && d.Type() != fs.ModeSymlink {
			return nil
		}
		info, err := dir.Lstat(name)
		if err != nil {
			return err
		}
		st, _ := info.Sys().(*syscall.Stat_t) // always on Linux
		entry := gitEntry{Inode: st.Ino, Modified: info.ModTime().UnixNano(), Size: info.Size(), Digest: r.Found[name].Digest}
		if entry != r.Found[name] && d.Type().IsRegular() && isGuarded(name) {
			entry.Digest, err = m.digest(ctx, dir, name)
		}
		entries[name] = entry
		return errors.Join(err, context.Cause(ctx))
	})
}

// digest identifies the content of a file. That of the index omits the cached times, which `git status` rewrites.
func (m mover) digest(ctx context.Context, dir *os.Root, name string) (string, error) {
	hash := xxh3.New()
	if name == indexFile && scratchgit.ListIndex(ctx, dir, m.stored.Name(), hash) == nil {
		return fmt.Sprint(hash.Sum128()), nil
	}
	hash.Reset() // the host may lack git
	f, err := dir.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	_, err = io.Copy(hash, f)
	return fmt.Sprint(hash.Sum128()), err
}

// moveRepositoryIn applies the changes to the checkout's repository, and empties repositoryDir.
func (m mover) moveRepositoryIn(r *repository) error {
	for name, c := range r.Changes {
		if c.IsDir && !c.Removed {
			continue
		}
		err := m.workspace.RemoveAll(path.Join(r.Dir, name))
		if err != nil && !errors.Is(err, syscall.ENOTDIR) {
			return err
		}
	}
	for name, c := range r.Changes {
		var err error
		target := path.Join(r.Dir, name)
		switch {
		case c.IsDir:
			err = m.workspace.MkdirAll(target, 0o755)
		case c.hasFile():
			err = moveFile(m.stored, c.storedAt(name), m.workspace, target)
		}
		if err != nil {
			return err
		}
	}
	return m.stored.RemoveAll(repositoryDir)
}

// moveRepositoryOut fills repositoryDir. It can be repeated after a crash.
func (m mover) moveRepositoryOut(r *repository) error {
	for name, c := range r.Changes {
		if !c.hasFile() {
			continue
		}
		_, err := m.stored.Lstat(c.storedAt(name))
		if errors.Is(err, fs.ErrNotExist) {
			err = moveFile(m.workspace, path.Join(r.Dir, name), m.stored, c.storedAt(name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func moveFile(from *os.Root, name string, to *os.Root, target string) error {
	err := to.MkdirAll(path.Dir(target), 0o755)
	if err != nil {
		return err
	}
	return rename(from, name, to, target)
}
