package versionstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
)

// The reasons for which Overlay refuses a file. The error's text starts with its path.
var (
	ErrTooNew   = errors.New("has a time in the future")
	ErrConflict = errors.New("has been reset by an earlier step")
)

// Overlay describes how the files that a step has written in an earlier run return to a version of its ancestors.
// They replace files that have only returned themselves, and lose to those that an ancestor has written. If that write
// has merely undone the step's, the step's other files no longer fit, which is ErrConflict.
type Overlay struct {
	Base, From string
	// Writer selects the entries of From that it has changed last or that have returned to it, and Selects chooses among those.
	Writer    string
	Selects   func(path string) bool
	NewWriter string
	Before    int64 // Unix time in nanoseconds
	// Unaware means that a writer of Base has started without its own earlier files. Any file of its may then undo
	// the step's, and a new directory is no sign of a deletion.
	Unaware bool
}

// These marks replace the upper half of a stamp.
const (
	// returnedMark is on an entry that has returned, and that no writer has changed since.
	returnedMark = 0x72657475
	// resetMark is on a returned entry that its writer has written again, with the same content.
	resetMark = 0x72657365
)

func withMark(mark, stamp uint64) uint64 { return mark<<32 | stamp>>32 }

func (e *entry) hasReturned() bool { return e.writer>>32 == returnedMark }
func (e *entry) isReset() bool     { return e.writer>>32 == resetMark }

// Overlay stores the result as a new version. It copies no contents.
func (s Store) Overlay(ctx context.Context, o Overlay) (Version, error) {
	out, err := s.create()
	if err != nil {
		return Version{}, err
	}
	defer out.discard()
	writer := stampOf(o.Writer)
	own := []uint64{writer, withMark(returnedMark, writer), withMark(resetMark, writer)}
	v := &overlayer{Overlay: o, out: out, own: own, stamp: withMark(returnedMark, stampOf(o.NewWriter))}
	err = s.zip(ctx, []string{o.Base, o.From}, func(entries []entry) error { return v.add(&entries[0], entries[1]) })
	if err != nil {
		return Version{}, err
	}
	return s.publish(out, nil, newID())
}

type overlayer struct {
	Overlay
	out     *manifestWriter
	own     []uint64
	stamp   uint64
	parents []entry // the directories of From that are added with their first entry
	hidden  string  // the prefix below a directory that Base has deleted or replaced
}

func (v *overlayer) add(base *entry, from entry) error {
	v.parents = slices.DeleteFunc(v.parents, func(dir entry) bool { return !strings.HasPrefix(from.path, dir.prefix()) })
	inBase := !base.isDeleted() || base.writer != 0
	isHidden := v.hidden != "" && strings.HasPrefix(from.path, v.hidden)
	if from.isDeleted() || isHidden {
		if inBase {
			return v.out.add(base)
		}
		return nil
	}
	isOwn := slices.Contains(v.own, from.writer)
	selected := isOwn && v.Selects(from.path)
	switch {
	case !inBase:
		return v.addFrom(from, selected)
	case from.isDir():
		recreated := !v.Unaware && !isOwn && !base.hasReturned() && v.Selects(from.path)
		if !base.isDir() || recreated {
			v.hidden = from.prefix()
		}
	case !selected || base.isDir():
	case base.hasReturned():
		return v.addFrom(from, true)
	case base.isDeleted() || (base.equals(from.content) && base.target == from.target):
	case v.Unaware || base.isReset():
		return fmt.Errorf("%q %w", from.path, ErrConflict)
	}
	return v.out.add(base)
}

func (v *overlayer) addFrom(e entry, selected bool) error {
	if selected && e.isFile() && e.modified >= v.Before {
		return fmt.Errorf("%q %w", e.path, ErrTooNew)
	}
	if selected || e.isDir() {
		e.writer = v.stamp
		v.parents = append(v.parents, e)
	}
	if !selected {
		return nil
	}
	for i := range v.parents {
		err := v.out.add(&v.parents[i])
		if err != nil {
			return err
		}
	}
	v.parents = v.parents[:0]
	return nil
}

// ReadFile returns the content of a file in a version.
func (s Store) ReadFile(id, path string) (data []byte, _ error) {
	c := s.read(id)
	defer c.close()
	e := c.seek(path)
	if c.err != nil {
		return nil, c.err
	}
	if !e.isFile() {
		return nil, pathError("read", path, fs.ErrNotExist)
	}
	packs := s.readPacks()
	defer packs.close()
	err := packs.read(&e, func(r io.Reader) (xxh3.Uint128, error) {
		data = make([]byte, e.size)
		_, err := io.ReadFull(r, data)
		return xxh3.Hash128(data), err
	})
	return data, err
}

// Latest returns the latest modification time in a version that does not exceed limit.
func (s Store) Latest(id string, limit int64) (latest int64, _ error) {
	c := s.read(id)
	defer c.close()
	for c.ok {
		modified := c.take().modified
		if modified <= limit {
			latest = max(latest, modified)
		}
	}
	return latest, c.err
}
