package logship

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/slipway-ci/slipway/shared/ci"
)

// segments is an append-only logical file that is stored as several segment files, so that its
// beginning can be deleted on any file system. Offsets refer to the logical file and never change.
// Each segment is named after its start offset:
//
//	spool.0000000000000000  spool.0000000001000040  spool.0000000002000010
//	deleted                 being uploaded          being appended to
type segments struct {
	prefix      string // of the segments' paths
	segmentSize int64  // size at which a new segment starts
	quota       *quota

	mu    sync.Mutex
	parts []segment // ascending, without gaps
	end   int64
	last  *os.File // the last segment if it is open for appending, or nil
}

type segment struct{ start, size int64 }

// errGone is returned for a read of deleted data.
var errGone = ci.Errorf(ci.NotFound, "this part of the log is not on the agent's disk any more: read it from the bucket")

// openSegments loads the existing segments. Without any, the file starts at offset from.
func openSegments(dir, name string, segmentSize, from int64, q *quota) (*segments, error) {
	s := &segments{prefix: filepath.Join(dir, name) + ".", segmentSize: segmentSize, quota: q, end: from}
	entries, err := os.ReadDir(dir) // sorted by name, and so by offset
	if err != nil {
		return nil, fmt.Errorf("cannot find a log on disk: %w", err)
	}
	for _, e := range entries {
		hex, ok := strings.CutPrefix(e.Name(), name+".")
		if !ok {
			continue
		}
		start, err := strconv.ParseInt(hex, 16, 64)
		if err != nil {
			continue // not a segment
		}
		info, err := e.Info()
		if err != nil {
			return nil, fmt.Errorf("cannot inspect a log on disk: %w", err)
		}
		if len(s.parts) > 0 && start != s.end {
			// The end of the previous segment was lost, which makes this one unusable.
			if err := os.Remove(s.path(start)); err != nil {
				return nil, fmt.Errorf("cannot repair a log on disk: %w", err)
			}
			continue
		}
		s.parts = append(s.parts, segment{start, info.Size()})
		s.end = start + info.Size()
		q.add(info.Size())
	}
	return s, nil
}

func (s *segments) path(start int64) string { return fmt.Sprintf("%s%016x", s.prefix, start) }

// begin returns the offset of the first byte that is still on disk.
func (s *segments) begin() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.parts) == 0 {
		return s.end
	}
	return s.parts[0].start
}

// size returns the number of bytes on disk.
func (s *segments) size() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.parts) == 0 {
		return 0
	}
	return s.end - s.parts[0].start
}

// append writes a batch to a single segment, and returns the offset after it. A failed append can
// be retried at the same offset. The next Open truncates any partial write.
func (s *segments) append(batch []byte) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(s.parts)
	if s.last == nil || s.parts[n-1].size >= s.segmentSize {
		if err := s.next(); err != nil {
			return s.end, err
		}
		n = len(s.parts)
	}
	p := &s.parts[n-1]
	if _, err := s.last.WriteAt(batch, p.size); err != nil {
		_ = s.last.Truncate(p.size) // free the space of the partial write
		return s.end, err
	}
	p.size += int64(len(batch))
	s.end += int64(len(batch))
	s.quota.add(int64(len(batch)))
	return s.end, nil
}

// next opens the segment to append to. The caller holds mu.
func (s *segments) next() error {
	n := len(s.parts)
	if s.last != nil {
		if err := s.last.Close(); err != nil {
			return err
		}
		s.last = nil
	}
	start := s.end
	if n > 0 && s.parts[n-1].size < s.segmentSize {
		start = s.parts[n-1].start // left by an earlier process
	}
	f, err := os.OpenFile(s.path(start), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if s.last = f; start == s.end && (n == 0 || s.parts[n-1].start != start) {
		s.parts = append(s.parts, segment{start: start})
	}
	return nil
}

// ReadAt reads across segments. It returns errGone for deleted data.
func (s *segments) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		start, left := s.find(off)
		switch {
		case left == 0:
			return n, io.EOF
		case left < 0:
			return n, errGone
		}
		want := p[n:min(int64(len(p)), int64(n)+left)]
		f, err := os.Open(s.path(start))
		if errors.Is(err, os.ErrNotExist) {
			return n, errGone // deleted concurrently
		}
		if err != nil {
			return n, err
		}
		m, err := f.ReadAt(want, off-start)
		err = errors.Join(err, f.Close())
		n, off = n+m, off+int64(m)
		if m < len(want) {
			return n, err
		}
	}
	return n, nil
}

// find returns the start of the segment that contains off, and its bytes from off on. left is 0 at
// the end of the file, and negative for deleted data.
func (s *segments) find(off int64) (start, left int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if off >= s.end {
		return 0, 0
	}
	for i := len(s.parts) - 1; i >= 0; i-- {
		if p := s.parts[i]; off >= p.start {
			return p.start, p.start + p.size - off
		}
	}
	return 0, -1
}

// drop deletes the segments that lie entirely before an offset. It always keeps the last one.
func (s *segments) drop(before int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.parts) > 1 && s.parts[1].start <= before {
		if err := s.remove(0); err != nil {
			return err
		}
		s.parts = s.parts[1:]
	}
	return nil
}

// truncate discards the data after end. It must be called before the first append.
func (s *segments) truncate(end int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n := len(s.parts); n > 0 && s.end > end; n = len(s.parts) {
		p := &s.parts[n-1]
		if p.start >= end {
			if err := s.remove(n - 1); err != nil {
				return err
			}
			s.end, s.parts = p.start, s.parts[:n-1]
			continue
		}
		if err := os.Truncate(s.path(p.start), end-p.start); err != nil {
			return fmt.Errorf("cannot repair a log on disk: %w", err)
		}
		s.quota.add(end - s.end)
		p.size, s.end = end-p.start, end
	}
	s.end = end
	return nil
}

// clear deletes all segments. Later appends continue at the same offset.
func (s *segments) clear() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last != nil {
		if err := s.last.Close(); err != nil {
			return err
		}
		s.last = nil
	}
	for len(s.parts) > 0 {
		if err := s.remove(0); err != nil {
			return err
		}
		s.parts = s.parts[1:]
	}
	return nil
}

// remove deletes the file of segment i. The caller holds mu and updates parts.
func (s *segments) remove(i int) error {
	if err := os.Remove(s.path(s.parts[i].start)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("cannot free a log's disk space: %w", err)
	}
	s.quota.add(-s.parts[i].size)
	return nil
}

// close closes the file and releases its quota. The segments stay on disk.
func (s *segments) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.parts {
		s.quota.add(-p.size)
	}
	s.parts = nil
	if s.last == nil {
		return nil
	}
	err := s.last.Close()
	s.last = nil
	return err
}
