package versionstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

const (
	blockSize = 4 << 10
	// Files from minClone bytes start at a block of their pack, so that they can be reflinked.
	minClone = 64 << 10
	// A pack stops growing when less than maxReserve and a fiftieth of the disk is free, because running
	// steps need that space. It checks after each checkEvery bytes.
	maxReserve   = 1 << 30
	checkEvery   = 16 << 20
	maxOpenPacks = 128
)

var zeros [ioBuffer]byte

// copier copies and hashes file contents through one buffer.
type copier struct {
	buffer  []byte
	hash    *xxh3.Hasher
	noClone bool
	finder  *mentionFinder // nil except in a commit
}

func newCopier() *copier { return &copier{buffer: make([]byte, ioBuffer), hash: xxh3.New()} }

// stream passes size bytes of r to write, and returns their checksum.
func (c *copier) stream(ctx context.Context, r io.Reader, size int64, write func(chunk []byte, at int64) error) (xxh3.Uint128, error) {
	c.hash.Reset()
	for at := int64(0); at < size; at += ioBuffer {
		if ctx.Err() != nil {
			return xxh3.Uint128{}, context.Cause(ctx)
		}
		chunk := c.buffer[:min(ioBuffer, size-at)]
		_, err := io.ReadFull(r, chunk)
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if err == nil {
			err = write(chunk, at)
		}
		if err != nil {
			return xxh3.Uint128{}, err
		}
		_, _ = c.hash.Write(chunk) // never fails
		if c.finder != nil {
			c.finder.read(chunk)
		}
	}
	return c.hash.Sum128(), nil
}

// copy writes size bytes of r to the end of a file, at offset. It leaves holes for long runs of zeros.
func (c *copier) copy(ctx context.Context, to descriptor, offset int64, r io.Reader, size int64) (xxh3.Uint128, error) {
	cloned := c.clone(to, offset, r, size)
	return c.stream(ctx, r, size, func(chunk []byte, at int64) error {
		end := at + int64(len(chunk))
		isHole := end < size && bytes.Equal(chunk, zeros[:])
		if isHole || end <= cloned {
			return nil
		}
		skip := max(cloned-at, 0)
		return to.writeAt(chunk[skip:], offset+at+skip)
	})
}

// clone reflinks the complete blocks of r, if it is a section of a file, and returns their size.
func (c *copier) clone(to descriptor, offset int64, r io.Reader, size int64) int64 {
	section, ok := r.(*io.SectionReader)
	if !ok || c.noClone || size < minClone {
		return 0
	}
	outer, start, _ := section.Outer()
	from, ok := outer.(descriptor)
	if !ok {
		return 0
	}
	length := size - size%blockSize
	err := unix.IoctlFileCloneRange(int(to), &unix.FileCloneRange{
		Src_fd: int64(from), Src_offset: uint64(start), Src_length: uint64(length), Dest_offset: uint64(offset),
	})
	if err != nil {
		c.noClone = true
		return 0
	}
	return length
}

// packWriter appends contents to a new pack. The caller must call close.
type packWriter struct {
	*copier
	id      uint64
	path    string
	file    descriptor
	size    int64
	checked int64 // the size at the last check of the disk
	keep    bool  // a version refers to the pack
}

func (s Store) createPack() (*packWriter, error) {
	p := &packWriter{copier: newCopier(), id: rand.Uint64()}
	p.path = s.packPath(p.id)
	var err error
	p.file, err = workingDir.open(p.path, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, 0o600)
	return p, err
}

// add stores size bytes of r, unless they equal the content like.
func (p *packWriter) add(ctx context.Context, r io.Reader, size int64, like content) (content, error) {
	if size == 0 {
		return content{}, nil
	}
	added := content{size: size, pack: p.id, offset: p.size}
	if size >= minClone {
		added.offset = blocksFor(p.size) * blockSize
	}
	err := p.checkSpace(size)
	if err != nil {
		return content{}, err
	}
	added.sum, err = p.copy(ctx, p.file, added.offset, r, size)
	if err != nil || added.equals(like) {
		return like, errors.Join(err, unix.Ftruncate(int(p.file), p.size))
	}
	p.size = added.offset + size
	return added, nil
}

func (p *packWriter) checkSpace(size int64) error {
	if p.size+size-p.checked < checkEvery {
		return nil
	}
	p.checked = p.size
	var disk unix.Statfs_t
	err := unix.Fstatfs(int(p.file), &disk)
	if err != nil {
		return err
	}
	reserve := min(maxReserve, int64(disk.Blocks)*disk.Bsize/50)
	if int64(disk.Bavail)*disk.Bsize-size < reserve {
		return unix.ENOSPC
	}
	return nil
}

func (p *packWriter) close() {
	p.file.close()
	if !p.keep || p.size == 0 {
		_ = os.Remove(p.path)
	}
}

func blocksFor(size int64) int64 { return (size + blockSize - 1) / blockSize }

// packReader reads the contents of a store. The caller must call close.
type packReader struct {
	store Store
	open  map[uint64]descriptor
}

func (s Store) readPacks() *packReader { return &packReader{store: s, open: map[uint64]descriptor{}} }

// read passes the bytes of a file to use, and verifies the checksum that use returns.
func (p *packReader) read(e *entry, use func(io.Reader) (xxh3.Uint128, error)) error {
	if e.size == 0 {
		return nil
	}
	file, err := p.file(e.pack)
	if err != nil {
		return missingIsDamage(err)
	}
	sum, err := use(io.NewSectionReader(file, e.offset, e.size))
	differs := err == nil && sum != e.sum
	if differs || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%q: %w", e.path, ErrDamaged)
	}
	return err
}

func (p *packReader) file(pack uint64) (descriptor, error) {
	file, ok := p.open[pack]
	if ok {
		return file, nil
	}
	if len(p.open) == maxOpenPacks {
		p.close()
	}
	file, err := workingDir.open(p.store.packPath(pack), unix.O_RDONLY, 0)
	if err == nil {
		p.open[pack] = file
	}
	return file, err
}

func (p *packReader) close() {
	for _, file := range p.open {
		file.close()
	}
	clear(p.open)
}
