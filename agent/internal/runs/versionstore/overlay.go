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

// ErrTooNew means that a file is not older than Overlay.Before.
var ErrTooNew = errors.New("has a time in the future")

// Overlay describes the addition of one writer's files to a version.
type Overlay struct {
	Base string // its entries win, and so do its deletions
	From string
	// Writer selects the entries of From that it has changed last, and Selects chooses among those.
	Writer  string
	Selects func(path string) bool
	// NewWriter counts as the writer of all that is added.
	NewWriter string
	Before    int64 // Unix time in nanoseconds
}

// Overlay stores the result as a new version. It copies no contents.
func (s Store) Overlay(ctx context.Context, o Overlay) (Version, error) {
	out, err := s.create()
	if err != nil {
		return Version{}, err
	}
	defer out.discard()
	writer := stampOf(o.Writer)
	var parents []entry // the directories of From that are added with their first entry
	var hidden string   // the prefix below a path that is no directory in Base
	err = s.zip(ctx, []string{o.Base, o.From}, func(entries []entry) error {
		base, from := &entries[0], entries[1]
		parents = slices.DeleteFunc(parents, func(dir entry) bool { return !strings.HasPrefix(from.path, dir.prefix()) })
		isHidden := hidden != "" && strings.HasPrefix(from.path, hidden)
		inBase := !base.isDeleted() || base.writer != 0
		if inBase && !base.isDir() && !isHidden {
			hidden = base.prefix()
		}
		if inBase {
			return out.add(base)
		}
		selected := !isHidden && !from.isDeleted() && from.writer == writer && o.Selects(from.path)
		if selected && from.isFile() && from.modified >= o.Before {
			return fmt.Errorf("%q %w", from.path, ErrTooNew)
		}
		if selected || from.isDir() {
			from.writer = stampOf(o.NewWriter)
			parents = append(parents, from)
		}
		if !selected {
			return nil
		}
		for i := range parents {
			err := out.add(&parents[i])
			if err != nil {
				return err
			}
		}
		parents = parents[:0]
		return nil
	})
	if err != nil {
		return Version{}, err
	}
	return s.publish(out, nil, newID())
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
