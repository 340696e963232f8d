package versionstore

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/zeebo/xxh3"
)

// A manifest is a stored format. It has one record for each entry, in the order of comparePaths, and then
// an empty one. A record is a 32-bit length, a 32-bit checksum and a body. The body has the 64-bit
// numbers of encode, the path, the mentions and the link's target. All numbers are little-endian.
const (
	recordHeader = 8
	numbers      = 16
	maxPath      = 4096
	maxRecord    = 8*numbers + 3*maxPath
	ioBuffer     = 256 << 10
)

func (e *entry) encode(body []byte) []byte {
	for _, n := range [numbers]uint64{
		uint64(len(e.path)), uint64(e.mode), uint64(e.uid), uint64(e.gid), uint64(e.modified), e.writer, e.group,
		uint64(e.size), e.sum.Hi, e.sum.Lo, e.pack, uint64(e.offset),
		e.inode.number, uint64(e.inode.born), uint64(e.inode.changed), uint64(len(e.mentions)),
	} {
		body = binary.LittleEndian.AppendUint64(body, n)
	}
	body = append(body, e.path...)
	body = append(body, e.mentions...)
	return append(body, e.target...)
}

func decode(body []byte) (entry, error) {
	if len(body) < 8*numbers {
		return entry{}, ErrDamaged
	}
	n := func(i int) uint64 { return binary.LittleEndian.Uint64(body[8*i:]) }
	text := string(body[8*numbers:])
	if n(0) > uint64(len(text)) || n(15) > uint64(len(text))-n(0) {
		return entry{}, ErrDamaged
	}
	rest := text[n(0):]
	return entry{
		path: text[:n(0)], target: rest[n(15):],
		mode: uint32(n(1)), uid: uint32(n(2)), gid: uint32(n(3)), modified: int64(n(4)), writer: n(5), group: n(6),
		content: content{size: int64(n(7)), sum: xxh3.Uint128{Hi: n(8), Lo: n(9)}, pack: n(10), offset: int64(n(11)), mentions: rest[:n(15)]},
		inode:   inode{number: n(12), born: int64(n(13)), changed: int64(n(14))},
	}, nil
}

// readRecord returns io.EOF only for the final record.
func readRecord(in *bufio.Reader) (entry, error) {
	record, err := in.Peek(recordHeader)
	if err == nil {
		length := min(binary.LittleEndian.Uint32(record), maxRecord)
		record, err = in.Peek(recordHeader + int(length))
	}
	if errors.Is(err, io.EOF) {
		return entry{}, ErrDamaged
	}
	if err != nil {
		return entry{}, err
	}
	_, _ = in.Discard(len(record)) // it is buffered
	body := record[recordHeader:]
	if binary.LittleEndian.Uint32(record[4:]) != uint32(xxh3.Hash(body)) {
		return entry{}, ErrDamaged
	}
	if len(body) == 0 {
		return entry{}, io.EOF
	}
	return decode(body)
}

// cursor reads entries in order. After an error it behaves as at the end, so callers must check err.
type cursor struct {
	at   entry
	ok   bool // at is valid
	err  error
	next func() (entry, error)
	file *os.File
}

func newCursor(next func() (entry, error)) *cursor {
	c := &cursor{next: next}
	c.take()
	return c
}

func readManifest(r io.Reader) *cursor {
	in := bufio.NewReaderSize(r, 32<<10)
	return newCursor(func() (entry, error) { return readRecord(in) })
}

func openManifest(path string) *cursor {
	f, err := os.Open(path)
	if err != nil {
		return &cursor{err: missingIsDamage(err)}
	}
	c := readManifest(f)
	c.file = f
	return c
}

func receive(entries <-chan entry) *cursor {
	return newCursor(func() (entry, error) {
		e, ok := <-entries
		if !ok {
			return e, io.EOF
		}
		return e, nil
	})
}

func missingIsDamage(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return ErrDamaged
	}
	return err
}

// take returns the current entry and moves to the next.
func (c *cursor) take() entry {
	current := c.at
	c.at, c.err = c.next()
	c.ok = c.err == nil
	if errors.Is(c.err, io.EOF) {
		c.err = nil
	}
	return current
}

func (c *cursor) before(path string) bool { return c.ok && comparePaths(c.at.path, path) < 0 }

// seek moves past a path and returns its entry. A path without one counts as deleted.
func (c *cursor) seek(path string) entry {
	for c.before(path) {
		c.take()
	}
	if c.ok && c.at.path == path {
		return c.take()
	}
	return entry{path: path}
}

func (c *cursor) close() {
	if c.file != nil {
		_ = c.file.Close()
	}
}

// manifestWriter writes a manifest under a temporary name. The caller must call discard.
type manifestWriter struct {
	file      *os.File
	out       *bufio.Writer
	record    []byte
	entries   int
	bytes     int64
	counted   map[linkKey]bool
	mentioned mentioned
}

func createManifest(path string) (*manifestWriter, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	return &manifestWriter{
		file: f, out: bufio.NewWriterSize(f, ioBuffer), record: make([]byte, recordHeader, recordHeader+maxRecord),
		counted: map[linkKey]bool{}, mentioned: mentioned{},
	}, nil
}

func (w *manifestWriter) add(e *entry) error {
	if len(e.path) > maxPath || len(e.target) > maxPath {
		return fmt.Errorf("the path %.60q... is longer than %d bytes", e.path, maxPath)
	}
	if !e.isDeleted() && e.path != "" {
		w.entries++
	}
	if e.group == 0 || !w.counted[e.linkKey()] {
		w.bytes += e.size
	}
	if e.group != 0 {
		w.counted[e.linkKey()] = true
	}
	w.mentioned.add(e)
	return w.write(e.encode(w.record))
}

func (w *manifestWriter) write(record []byte) error {
	body := record[recordHeader:]
	binary.LittleEndian.PutUint32(record, uint32(len(body)))
	binary.LittleEndian.PutUint32(record[4:], uint32(xxh3.Hash(body)))
	_, err := w.out.Write(record)
	return err
}

func (w *manifestWriter) version(id string) Version {
	return Version{ID: id, Entries: w.entries, Bytes: w.bytes, Workspaces: w.mentioned.oldestFirst()}
}

func (w *manifestWriter) finish() error {
	_ = w.write(w.record) // Flush repeats the error
	return errors.Join(w.out.Flush(), w.file.Close())
}

func (w *manifestWriter) saveAs(path string) error {
	err := w.finish()
	if err != nil {
		return err
	}
	_ = os.Remove(path) // ext4 would flush a file that replaces another
	return os.Rename(w.file.Name(), path)
}

// discard has no effect after saveAs.
func (w *manifestWriter) discard() {
	_ = w.file.Close()
	_ = os.Remove(w.file.Name())
}
