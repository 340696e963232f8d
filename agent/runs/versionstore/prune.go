package versionstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Garbage is the disk space that pruned versions may still occupy.
type Garbage struct {
	store Store
	kept  []string
	packs []uint64
}

// Prune deletes the versions that keep rejects, and what interrupted operations have left. It is quick, and
// must not overlap with an operation that adds a version. The caller frees the space with Garbage.Collect.
func (s Store) Prune(keep func(id string) bool) (Garbage, error) {
	files, err := os.ReadDir(s.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return Garbage{}, nil
	}
	g := Garbage{store: s}
	deleted := false
	for _, f := range files {
		suffix := filepath.Ext(f.Name())
		name := strings.TrimSuffix(f.Name(), suffix)
		switch {
		case suffix == packSuffix:
			pack, _ := strconv.ParseUint(name, 16, 64) // no version refers to an invalid name
			g.packs = append(g.packs, pack)
		case suffix == manifestSuffix && keep(name):
			g.kept = append(g.kept, name)
		default:
			deleted = true
			err = errors.Join(err, os.Remove(filepath.Join(s.Dir, f.Name())))
		}
	}
	if !deleted || err != nil {
		return Garbage{}, err
	}
	return g, nil
}

// Collect deletes the packs that no version uses, and punches holes where others are unused. It can overlap with
// everything but another Prune: a new version uses only its own pack and the contents of kept versions.
func (g Garbage) Collect() error {
	used := map[uint64][]bool{} // by block
	for _, id := range g.kept {
		err := g.markBlocks(id, used)
		if err != nil && !errors.Is(err, ErrDamaged) {
			return err
		}
	}
	var errs []error
	for _, pack := range g.packs {
		errs = append(errs, freeUnused(g.store.packPath(pack), used[pack]))
	}
	return errors.Join(errs...)
}

func (g Garbage) markBlocks(id string, used map[uint64][]bool) error {
	c := g.store.read(id)
	defer c.close()
	for c.ok {
		e := c.take()
		end := int(blocksFor(e.offset + e.size))
		blocks := used[e.pack]
		if len(blocks) < end {
			blocks = append(blocks, make([]bool, end-len(blocks))...)
			used[e.pack] = blocks
		}
		for block := int(e.offset / blockSize); block < end; block++ {
			blocks[block] = true
		}
	}
	return c.err
}

func freeUnused(path string, used []bool) error {
	if len(used) == 0 {
		return os.Remove(path)
	}
	file, err := workingDir.open(path, unix.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer file.close()
	var start int64 // of the unused range
	for block, isUsed := range used {
		if !isUsed {
			continue
		}
		end := int64(block) * blockSize
		err = punch(file, start, end)
		if err != nil {
			return pathError("fallocate", path, err)
		}
		start = end + blockSize
	}
	found, err := file.stat("")
	if err != nil || found.size <= start {
		return err
	}
	return pathError("truncate", path, unix.Ftruncate(int(file), start))
}

// punch frees a range, unless it is a hole already. Without holes, a file system frees only entire packs.
func punch(file descriptor, start, end int64) error {
	if start == end {
		return nil
	}
	data, err := unix.Seek(int(file), start, unix.SEEK_DATA)
	if err == nil && data >= end {
		return nil
	}
	err = unix.Fallocate(int(file), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, start, end-start)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}
