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

// segments is an append-only file that lies on disk in parts, so that its
// beginning can be given back on any file system. Offsets are of the whole and
// never change: a part is named by the one at which it begins.
//
//	spool.0000000000000000  spool.0000000001000040  spool.0000000002000010
//	      given back              read, shipped            appended to
type segments struct {
	prefix string // of the parts' paths
	each   int64  // bytes after which a part is followed by the next
	quota  *quota

	mu    sync.Mutex
	parts []part // ascending, without gaps
	end   int64
	last  *os.File // the last part, open for appending; nil when none is
}

type part struct{ start, size int64 }

// errGone is what reading before the beginning answers.
var errGone = ci.Errorf(ci.NotFound, "this part of the log is not on the agent's disk any more: read it from the bucket")

// openSegments finds the parts that are there; a file without any begins at from.
func openSegments(dir, name string, each, from int64, q *quota) (*segments, error) {
	s := &segments{prefix: filepath.Join(dir, name) + ".", each: each, quota: q, end: from}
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
			continue // not ours
		}
		info, err := e.Info()
		if err != nil {
			return nil, fmt.Errorf("cannot inspect a log on disk: %w", err)
		}
		if len(s.parts) > 0 && start != s.end {
			// The end of the part before was lost, and with it the sense of this.
			if err := os.Remove(s.path(start)); err != nil {
				return nil, fmt.Errorf("cannot repair a log on disk: %w", err)
			}
			continue
		}
		s.parts = append(s.parts, part{start, info.Size()})
		s.end = start + info.Size()
		q.add(info.Size())
	}
	return s, nil
}

func (s *segments) path(start int64) string { return fmt.Sprintf("%s%016x", s.prefix, start) }

// begin is the offset of the first byte that is still there.
func (s *segments) begin() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.parts) == 0 {
		return s.end
	}
	return s.parts[0].start
}

// size is how much is on disk.
func (s *segments) size() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.parts) == 0 {
		return 0
	}
	return s.end - s.parts[0].start
}

// append adds one batch, which is never split over two parts, and returns the
// offset behind it. One that fails may be tried again, to the same place. What it leaves of
// a torn end, the next opening cuts off.
func (s *segments) append(batch []byte) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(s.parts)
	if s.last == nil || s.parts[n-1].size >= s.each {
		if err := s.next(); err != nil {
			return s.end, err
		}
		n = len(s.parts)
	}
	p := &s.parts[n-1]
	if _, err := s.last.WriteAt(batch, p.size); err != nil {
		_ = s.last.Truncate(p.size) // a full disk has better use for it
		return s.end, err
	}
	p.size += int64(len(batch))
	s.end += int64(len(batch))
	s.quota.add(int64(len(batch)))
	return s.end, nil
}

// next opens the part to append to; the caller holds mu.
func (s *segments) next() error {
	n := len(s.parts)
	if s.last != nil {
		if err := s.last.Close(); err != nil {
			return err
		}
		s.last = nil
	}
	start := s.end
	if n > 0 && s.parts[n-1].size < s.each {
		start = s.parts[n-1].start // left by an earlier process
	}
	f, err := os.OpenFile(s.path(start), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if s.last = f; start == s.end && (n == 0 || s.parts[n-1].start != start) {
		s.parts = append(s.parts, part{start: start})
	}
	return nil
}

// ReadAt reads across parts. Before the beginning it answers errGone.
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
			return n, errGone // given back just now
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

// find returns where the part begins that holds the offset, and how much of it
// follows: 0 at the end, less before the beginning.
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

// drop gives back the parts that lie wholly before an offset, but never the
// last one while it may be appended to.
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

// truncate cuts off what lies behind an offset; nothing is appended yet.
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

// clear gives back everything; what is appended later goes on at the same offset.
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

// remove deletes the i-th part's file; the caller holds mu and drops the part.
func (s *segments) remove(i int) error {
	if err := os.Remove(s.path(s.parts[i].start)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("cannot free a log's disk space: %w", err)
	}
	s.quota.add(-s.parts[i].size)
	return nil
}

// close stops appending and takes the file off the quota: it is nobody's any more.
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
