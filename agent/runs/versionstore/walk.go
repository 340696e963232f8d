package versionstore

import (
	"context"
	"errors"
	"io/fs"
)

// walker visits the files, directories and symbolic links of a working copy in the order of a manifest.
// Other steps may be changing a shared copy, so it skips entries that vanish.
type walker struct {
	visit      func(parent descriptor, name string, e entry) error
	buffer     []byte
	lastChange int64
}

// walk returns the time of the last change to any entry.
func walk(ctx context.Context, workingCopy string, visit func(parent descriptor, name string, e entry) error) (int64, error) {
	w := walker{visit: visit, buffer: make([]byte, 32<<10)}
	root, err := workingDir.openDir(workingCopy)
	if err != nil {
		return 0, err
	}
	defer root.close()
	err = w.entry(ctx, root, ".", "")
	return w.lastChange, err
}

func (w *walker) entry(ctx context.Context, parent descriptor, name, path string) error {
	e, err := parent.stat(name)
	if err != nil {
		return err
	}
	e.path = path
	w.lastChange = max(w.lastChange, e.inode.changed)
	switch {
	case e.isFile() || e.isSymlink():
		return w.visit(parent, name, e)
	case !e.isDir():
		return nil // sockets, pipes and devices are useless to another step
	}
	err = w.visit(parent, name, e)
	if err != nil {
		return err
	}
	dir, err := parent.openDir(name)
	if err != nil {
		return err
	}
	defer dir.close()
	return w.children(ctx, dir, e.prefix())
}

func (w *walker) children(ctx context.Context, dir descriptor, prefix string) error {
	names, err := dir.list(w.buffer)
	if err != nil {
		return err
	}
	for _, name := range names {
		err = w.entry(ctx, dir, name, prefix+name)
		if errors.Is(err, fs.ErrNotExist) {
			w.lastChange = Never
		} else if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// Never is later than every result of Now.
const Never = 1<<63 - 1

// ChangedSince reports whether a working copy may have changed since a result of Now.
func ChangedSince(ctx context.Context, workingCopy string, since int64) bool {
	last, err := walk(ctx, workingCopy, func(descriptor, string, entry) error { return nil })
	return err != nil || last >= since
}
