package versionstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

type checkout struct {
	*copier
	want, index *cursor
	out         *manifestWriter // the new index
	packs       *packReader
	root        string
	linked      map[linkKey]string // the first path of each file with hard links
	kept        map[uint64]linkKey // by inode number, the files with hard links that have stayed
	created     bool
}

// Checkout brings a working copy to a version, whatever it contains, and creates it if necessary. It rewrites only
// the files that differ. The copy shares no inode with the store. No other process may use it meanwhile.
func (s Store) Checkout(ctx context.Context, id, workingCopy string) error {
	want := s.read(id)
	defer want.close()
	return s.checkout(ctx, want, workingCopy)
}

func (s Store) checkout(ctx context.Context, want *cursor, workingCopy string) error {
	if !want.ok {
		return cmp.Or(want.err, ErrDamaged)
	}
	out, err := createManifest(workingCopy + IndexSuffix + ".new")
	if err != nil {
		return err
	}
	defer out.discard()
	c := &checkout{
		copier: newCopier(), want: want, index: openManifest(workingCopy + IndexSuffix), out: out,
		packs: s.readPacks(), root: workingCopy, linked: map[linkKey]string{}, kept: map[uint64]linkKey{},
	}
	defer c.index.close()
	defer c.packs.close()
	root := want.take()
	_, err = os.Lstat(workingCopy)
	err = c.entry(ctx, workingDir, workingCopy, &root, err == nil)
	err = cmp.Or(want.err, err)
	if err != nil {
		return err
	}
	if c.created {
		// A new change time makes the runtime open the files again for the next step's user.
		err = workingDir.setTime(workingCopy, root.modified)
		if err != nil {
			return err
		}
	}
	_, err = Now(workingCopy)
	if err != nil {
		return err
	}
	return out.saveAs(workingCopy + IndexSuffix)
}

func (c *checkout) entry(ctx context.Context, parent descriptor, name string, e *entry, exists bool) (err error) {
	if exists {
		exists, err = c.keepOrRemove(parent, name, e)
		if err != nil {
			return err
		}
	}
	if !exists {
		err = c.create(ctx, parent, name, e)
		if err != nil {
			return err
		}
	}
	if e.group != 0 && c.linked[e.linkKey()] == "" {
		c.linked[e.linkKey()] = e.path
	}
	err = c.out.add(e)
	if err != nil || !e.isDir() {
		return err
	}
	return c.directory(ctx, parent, name, e, exists)
}

// keepOrRemove deletes what has the name of e, unless it can stand for e.
func (c *checkout) keepOrRemove(parent descriptor, name string, e *entry) (kept bool, _ error) {
	found, err := parent.stat(name)
	if err != nil {
		return false, err
	}
	indexed := c.index.seek(e.path)
	if indexed.inode == found.inode {
		found.sum = indexed.sum
	}
	bothDirs := e.isDir() && found.isDir()
	usable := e.matches(&found) && c.hasRightLinks(e, &found) && !found.hasOmitted
	if usable && !bothDirs && e.size == 0 { // the index covers only files with contents
		usable = !parent.mayHaveAttributes(name)
	}
	if !bothDirs && !usable {
		return false, parent.removeAll(name, c.buffer)
	}
	e.inode = found.inode
	if found.group != 0 {
		c.kept[found.inode.number] = e.linkKey()
	}
	return true, nil
}

// hasRightLinks reports whether found is the same file as exactly those earlier entries that are hard links of e.
func (c *checkout) hasRightLinks(e, found *entry) bool {
	earlier, isLink := c.kept[found.inode.number]
	if isLink {
		return e.group != 0 && earlier == e.linkKey()
	}
	return c.linked[e.linkKey()] == ""
}

func (c *checkout) create(ctx context.Context, parent descriptor, name string, e *entry) (err error) {
	c.created = true
	switch {
	case e.isDir():
		err = pathError("mkdir", e.path, unix.Mkdirat(int(parent), name, e.mode&0o777|0o700))
	case e.isSymlink():
		err = pathError("symlink", e.path, unix.Symlinkat(e.target, int(parent), name))
		if err == nil && privileged {
			_ = unix.Fchownat(int(parent), name, int(e.uid), int(e.gid), unix.AT_SYMLINK_NOFOLLOW) // see setAccess
		}
	default:
		err = c.createFile(ctx, parent, name, e)
	}
	if err == nil && !e.isDir() {
		err = parent.setTime(name, e.modified)
	}
	if err != nil {
		return err
	}
	created, err := parent.stat(name)
	e.inode = created.inode
	return err
}

func (c *checkout) createFile(ctx context.Context, parent descriptor, name string, e *entry) error {
	first := c.linked[e.linkKey()]
	if first != "" {
		err := c.link(first, e.path)
		if err == nil { // otherwise a second file will do
			return nil
		}
	}
	file, err := parent.open(name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, e.mode&0o777)
	if err != nil {
		return err
	}
	defer file.close()
	err = c.packs.read(e, func(r io.Reader) (xxh3.Uint128, error) { return c.copy(ctx, file, 0, r, e.size) })
	if err != nil {
		return err
	}
	found, err := file.stat("")
	if err != nil {
		return err
	}
	return setAccess(file, &found, e)
}

func (c *checkout) link(existing, path string) error {
	root, err := os.OpenRoot(c.root)
	if err != nil {
		return err
	}
	defer root.Close()
	return root.Link(existing, path)
}

// setAccess changes only what differs, because most entries are created right, and each change is journaled.
func setAccess(file descriptor, found, e *entry) error {
	if !e.allowsOwner(found) {
		// Root of a user namespace cannot set every owner. The runtime then opens the file for the step's user.
		_ = unix.Fchown(int(file), int(e.uid), int(e.gid))
	}
	if found.mode == e.mode {
		return nil
	}
	return pathError("chmod", e.path, unix.Fchmod(int(file), e.mode&0o7777))
}

// directory sets the mode and time after the contents, because the directory may be read-only.
func (c *checkout) directory(ctx context.Context, parent descriptor, name string, e *entry, existed bool) error {
	dir, err := parent.openDir(name)
	if err != nil {
		return err
	}
	defer dir.close()
	var names []string
	if existed {
		names, err = c.listForWriting(dir)
		if err != nil {
			return err
		}
		err = dir.removeAttributes() // new files would inherit a default ACL
		if err != nil {
			return err
		}
	}
	err = c.children(ctx, dir, e.prefix(), names)
	if err != nil {
		return err
	}
	found, err := dir.stat("")
	if err != nil {
		return err
	}
	if e.modified == 0 { // the root of Empty
		e.modified = found.modified
	}
	if found.modified != e.modified {
		err = parent.setTime(name, e.modified)
	}
	if err != nil && !errors.Is(err, fs.ErrPermission) { // a directory's time alone is no difference
		return err
	}
	if existed && e.matches(&found) {
		return nil
	}
	c.created = true
	return setAccess(dir, &found, e)
}

func (c *checkout) listForWriting(dir descriptor) ([]string, error) {
	if !privileged {
		found, err := dir.stat("")
		if err == nil && found.mode&0o700 != 0o700 {
			_ = unix.Fchmod(int(dir), found.mode&0o7777|0o700) // a write reports the lack of permission
		}
	}
	return dir.list(c.buffer)
}

// children makes the entries with a prefix the only contents of a directory that now has names.
func (c *checkout) children(ctx context.Context, dir descriptor, prefix string, names []string) error {
	var extra []string
	for c.want.ok && strings.HasPrefix(c.want.at.path, prefix) {
		e := c.want.take()
		if e.isDeleted() {
			continue
		}
		name := e.path[len(prefix):]
		if name == "" || name == "." || name == ".." || strings.Contains(name, "/") {
			return fmt.Errorf("%q is outside its directory: %w", e.path, ErrDamaged)
		}
		for len(names) > 0 && names[0] < name {
			extra = append(extra, names[0])
			names = names[1:]
		}
		exists := len(names) > 0 && names[0] == name
		if exists {
			names = names[1:]
		}
		err := c.entry(ctx, dir, name, &e, exists)
		if err != nil {
			return err
		}
	}
	for _, name := range append(extra, names...) {
		err := dir.removeAll(name, c.buffer)
		if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}
