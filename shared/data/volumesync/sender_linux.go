package volumesync

import (
	"archive/tar"
	"errors"
	"hash/maphash"
	"io"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"
)

// sender reads a tree, and remembers what the receiver has.
type sender struct {
	root string
	// patches sends only the changed blocks of a file. Their hashes take a thousandth of the tree's size in memory.
	patches bool
	seed    maphash.Seed
	sent    map[string]*sentFile
	passes  int
	buffer  []byte
}

type sentFile struct {
	file
	// settled says that any later change shows in the stamp.
	settled bool
	pass    int
	blocks  []uint64
}

func newSender(root string) *sender {
	return &sender{root: root, seed: maphash.MakeSeed(), sent: map[string]*sentFile{}, buffer: make([]byte, bufferSize)}
}

// compare reports how the tree differs from what was sent.
func (s *sender) compare() (Reply, error) {
	files, err := scan(s.root)
	r := Reply{Changed: len(files) != len(s.sent)}
	for _, f := range files {
		old := s.sent[f.name]
		if old == nil || old.file != f {
			r.Changed = true
			r.Bytes += f.size
		} else if !old.settled {
			r.Unsettled = true
		}
	}
	return r, err
}

// pass writes the changes since the last pass, without the end of an archive. With skipBusy,
// it leaves out the regular files that are being written.
func (s *sender) pass(w io.Writer, skipBusy bool) error {
	s.passes++
	files, err := scan(s.root)
	if err != nil {
		return err
	}
	out := tar.NewWriter(w)
	if err := s.sendRemovals(out, files); err != nil {
		return err
	}
	for _, f := range files {
		if s.current(f) {
			continue
		}
		err := s.send(out, f, skipBusy)
		if errors.Is(err, errSkipped) || vanished(err) {
			err = s.skip(out, f)
		}
		if err != nil {
			return err
		}
	}
	return out.Flush()
}

// current reports whether the receiver has a file as it is now.
func (s *sender) current(f file) bool {
	old := s.sent[f.name]
	if old == nil || old.file != f || !old.settled {
		return false
	}
	if f.first == "" {
		return true
	}
	first := s.sent[f.first]
	return first != nil && first.pass <= old.pass
}

var errSkipped = errors.New("left for the next pass")

// skip leaves a file for the next pass. A directory stays until then, because its files are still listed as sent.
func (s *sender) skip(out *tar.Writer, f file) error {
	old := s.sent[f.name]
	if old == nil {
		return nil
	}
	if old.kind() == unix.S_IFDIR {
		old.settled = false
		return nil
	}
	return s.sendDeletion(out, f.name)
}

func (s *sender) sendDeletion(out *tar.Writer, name string) error {
	delete(s.sent, name)
	return out.WriteHeader(withOp(&tar.Header{Typeflag: tar.TypeReg, Name: "./" + name}, opDelete))
}

// sendRemovals deletes the names that are gone or have another type, children first. A file that has a new name
// in its directory is renamed: PostgreSQL recycles up to gigabytes of WAL files that way when it stops.
func (s *sender) sendRemovals(out *tar.Writer, files []file) error {
	kinds := make(map[string]uint32, len(files))
	added := map[inode]string{}
	for _, f := range files {
		kinds[f.name] = f.kind()
		if s.patches && s.sent[f.name] == nil && f.kind() == unix.S_IFREG {
			added[f.inode] = f.name
		}
	}
	var gone []string
	for name, old := range s.sent {
		if kinds[name] != old.kind() {
			gone = append(gone, name)
		}
	}
	slices.Sort(gone)
	for _, name := range slices.Backward(gone) {
		old := s.sent[name]
		target := added[old.inode]
		var err error
		if target != "" && len(old.blocks) > 0 && path.Dir(target) == path.Dir(name) {
			delete(added, old.inode)
			delete(s.sent, name)
			s.sent[target] = old // it keeps its old name, so its blocks are compared
			err = out.WriteHeader(withOp(&tar.Header{Typeflag: tar.TypeLink, Name: "./" + target, Linkname: "./" + name}, opRename))
		} else {
			err = s.sendDeletion(out, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *sender) send(out *tar.Writer, f file, skipBusy bool) error {
	lacksParent := f.name != "." && s.sent[path.Dir(f.name)] == nil
	lacksFirst := f.first != "" && s.sent[f.first] == nil
	if lacksParent || lacksFirst {
		return errSkipped
	}
	if f.kind() == unix.S_IFREG && f.first == "" {
		return s.sendRegular(out, f, skipBusy)
	}
	var st unix.Stat_t
	if err := unix.Lstat(path.Join(s.root, f.name), &st); err != nil {
		return err
	}
	if stampOf(&st).kind() != f.kind() {
		return errSkipped
	}
	settled := !f.recent()
	h, err := describe(s.root, f.name, &st)
	if err != nil {
		return err
	}
	if f.first != "" {
		h.Typeflag = tar.TypeLink
		h.Linkname = "./" + f.first
		h.Size = 0
	}
	s.sent[f.name] = &sentFile{file: f, settled: settled, pass: s.passes}
	return out.WriteHeader(h)
}

// sendRegular takes the size from the open file, so that a file that is replaced meanwhile is complete.
func (s *sender) sendRegular(out *tar.Writer, f file, skipBusy bool) error {
	in, err := os.OpenFile(path.Join(s.root, f.name), os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer in.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(in.Fd()), &st); err != nil {
		return err
	}
	opened := stampOf(&st)
	busy := opened.recent()
	if opened.kind() != unix.S_IFREG || (busy && skipBusy) {
		return errSkipped
	}
	h, err := describe(s.root, f.name, &st)
	if err != nil {
		return err
	}
	now := &sentFile{file: f, pass: s.passes}
	if opened == f.stamp && !busy {
		// A write through a memory map changes the file's times only if the page is clean.
		err := unix.SyncFileRange(int(in.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
		now.settled = err == nil
	}
	old := s.sent[f.name]
	s.sent[f.name] = now
	if old != nil && len(old.blocks) > 0 && !f.linked {
		return s.sendPatch(out, h, in, old, now)
	}
	if st.Blocks*512 < st.Size {
		withOp(h, opSparse)
	}
	if err := out.WriteHeader(h); err != nil {
		return err
	}
	return s.read(in, h.Size, now, func(_ int64, data []byte) error {
		_, err := out.Write(data)
		return err
	})
}

func (s *sender) sendPatch(out *tar.Writer, h *tar.Header, in *os.File, old, now *sentFile) error {
	var extents []byte
	err := s.read(in, h.Size, now, func(offset int64, data []byte) error {
		for block := range slices.Chunk(data, blockSize) {
			i := int(offset / blockSize)
			if i >= len(old.blocks) || old.blocks[i] != now.blocks[i] {
				extents = AppendExtent(extents, offset, block)
			}
			offset += blockSize
		}
		if len(extents) < bufferSize {
			return nil
		}
		full := extents
		extents = extents[:0]
		return WritePatch(out, *h, full)
	})
	if err != nil {
		return err
	}
	return WritePatch(out, *h, extents)
}

// read passes size bytes to use, with zeros for the end of a file that has shrunk, and records their hashes.
// A file with several names gets none, because a patch would also change those that have since been separated from it.
func (s *sender) read(in io.Reader, size int64, record *sentFile, use func(offset int64, data []byte) error) error {
	for offset := int64(0); offset < size; offset += bufferSize {
		data := s.buffer[:min(bufferSize, size-offset)]
		n, err := io.ReadFull(in, data)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			clear(data[n:])
			record.settled = false
		} else if err != nil {
			return err
		}
		if s.patches && !record.linked {
			for block := range slices.Chunk(data, blockSize) {
				record.blocks = append(record.blocks, maphash.Bytes(s.seed, block))
			}
		}
		if err := use(offset, data); err != nil {
			return err
		}
	}
	return nil
}
