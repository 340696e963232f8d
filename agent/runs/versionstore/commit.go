package versionstore

import (
	"context"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// Change describes the use of a working copy that Commit stores.
type Change struct {
	Copy   string
	Base   string // the version from which the copy started
	Writer string
	// Earlier are the writers that this one follows. A later Merge may need their deletions, and any other file is only left over.
	Earlier []string
	// OthersSince is the result of Now when the oldest other process began that may still write to the copy, or Never.
	OthersSince int64
	// Workspaces are the absolute paths at which the writer has seen its workspace.
	Workspaces []string
	// AnyOwner means that a new owner alone is no write, because the runtime has given the files to the step's user.
	AnyOwner bool
}

// Committed is the result of Commit.
type Committed struct {
	Version // its ID is that of the base if nothing has changed
	// Unsettled means that the version may have partial writes of other processes.
	Unsettled bool
}

// errBeingWritten means that a file changed while it was read.
var errBeingWritten = errors.New("the file is being written")

type committer struct {
	base, index *cursor
	out         *manifestWriter
	pack        *packWriter
	stamp       uint64
	earlier     map[uint64]int
	// A file that has changed from quietBefore on could change again without a new change time.
	quietBefore int64
	linked      map[inode]content
	anyOwner    bool
	changed     bool
	skipped     bool
}

// Commit stores the state of a working copy as a version. After an error, the store is as it was.
func (s Store) Commit(ctx context.Context, change Change) (Committed, error) {
	now, err := Now(change.Copy)
	if err != nil {
		return Committed{}, err
	}
	c := &committer{
		base: s.read(change.Base), index: openManifest(change.Copy + IndexSuffix),
		stamp: stampOf(change.Writer), earlier: ranksOf(change.Earlier),
		quietBefore: min(now, change.OthersSince), linked: map[inode]content{}, anyOwner: change.AnyOwner,
	}
	defer c.base.close()
	defer c.index.close()
	c.out, err = s.create()
	if err != nil {
		return Committed{}, err
	}
	defer c.out.discard()
	c.pack, err = s.createPack()
	if err != nil {
		return Committed{}, err
	}
	defer c.pack.close()
	c.pack.finder = newMentionFinder(change.Workspaces)
	lastChange, err := c.scan(ctx, change.Copy)
	if err != nil {
		return Committed{}, err
	}
	result := Committed{Version: c.out.version(change.Base), Unsettled: c.skipped || lastChange >= c.quietBefore}
	err = c.out.saveAs(change.Copy + IndexSuffix)
	if !c.changed {
		return result, nil // it needs no index
	}
	if err != nil {
		return Committed{}, err
	}
	result.ID = newID()
	err = os.Link(change.Copy+IndexSuffix, s.manifestPath(result.ID))
	c.pack.keep = err == nil
	return result, err
}

func (c *committer) scan(ctx context.Context, workingCopy string) (lastChange int64, err error) {
	lastChange, err = walk(ctx, workingCopy, func(parent descriptor, name string, e entry) error {
		return c.add(ctx, parent, name, &e)
	})
	for err == nil && c.base.ok {
		err = c.addMissing(c.base.take())
	}
	return lastChange, errors.Join(err, c.base.err)
}

func (c *committer) add(ctx context.Context, parent descriptor, name string, e *entry) error {
	for c.base.before(e.path) {
		err := c.addMissing(c.base.take())
		if err != nil {
			return err
		}
	}
	old := c.base.seek(e.path)
	indexed := c.index.seek(e.path)
	if e.isSymlink() {
		c.pack.finder.read([]byte(e.target))
		e.mentions = c.pack.finder.finish()
	}
	if e.size > 0 {
		err := c.store(ctx, parent, name, e, &old, &indexed)
		if errors.Is(err, errBeingWritten) {
			c.skipped = true
			old.inode = inode{}
			return c.out.add(&old)
		}
		if err != nil {
			return err
		}
	}
	// Unpacking an archive again restores the same contents and times, but is a write all the same.
	recreated := indexed.inode.born != 0 && indexed.inode.born != e.inode.born && e.path != ""
	if c.anyOwner {
		old.uid = e.uid
		old.gid = e.gid
	}
	e.writer = old.writer
	if recreated || !old.matches(e) {
		e.writer = c.stamp
		if old.hasReturned() && e.equals(old.content) {
			e.writer = withMark(resetMark, c.stamp)
		}
		c.changed = true
	}
	if e.inode.changed >= c.quietBefore || e.hasOmitted { // the next checkout then writes the file again
		e.inode.changed = 0
	}
	return c.out.add(e)
}

// addMissing handles an entry of the base that the copy lacks.
func (c *committer) addMissing(old entry) error {
	switch {
	case !old.isDeleted():
		c.changed = true
		deleted := entry{path: old.path, writer: c.stamp}
		if c.earlier[old.writer] == 0 {
			deleted.modified = weakDeletion
		}
		return c.out.add(&deleted)
	case c.earlier[old.writer] > 0:
		return c.out.add(&old)
	default:
		return nil
	}
}

// store sets the content of a file. It reads the file only if the index does not show it to be that of the base.
func (c *committer) store(ctx context.Context, parent descriptor, name string, e, old, indexed *entry) error {
	if indexed.inode == e.inode && indexed.equals(old.content) {
		e.content = old.content
		return nil
	}
	stored, ok := c.linked[e.inode]
	if ok {
		e.content = stored
		return nil
	}
	file, err := parent.open(name, unix.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer file.close()
	err = checkUnwritten(file, e) // a device that has replaced the file must not be read
	if err != nil {
		return err
	}
	e.hasOmitted = e.hasOmitted || file.mayHaveAttributes("")
	stored, err = c.read(ctx, file, e.size, old.content)
	stored.mentions = c.pack.finder.finish()
	err = errors.Join(err, checkUnwritten(file, e))
	if err != nil {
		return err
	}
	e.content = stored
	if e.group != 0 {
		c.linked[e.inode] = stored
	}
	return nil
}

// read writes nothing if a file of the old size still has the old content, as after a clean install.
func (c *committer) read(ctx context.Context, file descriptor, size int64, old content) (content, error) {
	if size == old.size {
		sum, err := c.pack.stream(ctx, io.NewSectionReader(file, 0, size), size, func([]byte, int64) error { return nil })
		if err != nil || sum == old.sum {
			return old, err
		}
	}
	return c.pack.add(ctx, io.NewSectionReader(file, 0, size), size, old)
}

func checkUnwritten(file descriptor, e *entry) error {
	now, err := file.stat("")
	if err != nil {
		return err
	}
	if now.inode.number != e.inode.number || now.size != e.size || now.modified != e.modified {
		return errBeingWritten
	}
	return nil
}
