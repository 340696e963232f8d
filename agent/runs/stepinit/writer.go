package stepinit

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// A log keeps about maxLogSize bytes on disk. Beyond that it loses its oldest part in units of
// cutStep, like a rotated container log. The discarded part becomes a hole, so offsets stay valid.
const (
	maxLogSize = int64(1280 << 20)
	cutStep    = int64(64 << 20)
)

// cut is the content of the markers log.cut and log.read: the offset of the first record that is
// still stored.
type cut struct{ Start int64 }

// spool appends records to the log. It returns no write errors, because a full disk must not block
// the step. It counts the lost bytes, and reports them in the log once space is available.
type spool struct {
	mu    sync.Mutex
	f     *os.File
	off   int64 // end of the last complete record
	lost  int64 // bytes since the last note
	total int64 // bytes lost in all
	cause error

	dir   string
	keep  int64   // bytes of log to keep
	step  int64   // bytes discarded at a time
	marks []int64 // ends of records, step apart, where the log may be cut
}

// MakeLog creates a world-writable log file, so that an init of any user can write it. It is idempotent.
func MakeLog(dir string) error {
	f, err := os.OpenFile(LogPath(dir), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o666)
	if errors.Is(err, fs.ErrExist) {
		f, err = openRegular(LogPath(dir), os.O_WRONLY)
	}
	if err == nil {
		err = errors.Join(f.Chmod(0o666), f.Close()) // Chmod overrides the umask
	}
	if err != nil {
		return fmt.Errorf("cannot create the log: %w", err)
	}
	return nil
}

func newSpool(dir string) (*spool, error) {
	f, err := os.OpenFile(LogPath(dir), os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o644)
	if err != nil {
		return nil, fmt.Errorf("cannot create the log: %w", err)
	}
	return &spool{f: f, dir: dir, keep: maxLogSize, step: cutStep}, nil
}

func (s *spool) append(records []byte) {
	if len(records) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lost > 0 && !s.writeLossNote() {
		s.countLost(len(records), s.cause)
		return
	}
	if err := s.write(records); err != nil {
		s.countLost(len(records), err)
	}
}

func (s *spool) write(b []byte) error {
	if _, err := s.f.WriteAt(b, s.off); err != nil {
		// A torn record would hide all that follows.
		return errors.Join(err, s.f.Truncate(s.off))
	}
	s.off += int64(len(b))
	if last := len(s.marks); last == 0 && s.off >= s.step || last > 0 && s.off-s.marks[last-1] >= s.step {
		s.marks = append(s.marks, s.off)
	}
	if len(s.marks) > 1 && s.off-s.marks[0] > s.keep {
		if err := s.cut(s.marks[0]); err != nil {
			fmt.Fprintln(os.Stderr, "slipway-init: cannot truncate the log:", err)
		}
	}
	return nil
}

// cut discards the log before start.
func (s *spool) cut(start int64) error {
	s.marks = s.marks[1:]
	return discardBefore(s.f, start, func() error {
		return writeShared(s.dir, cutFile, cut{start}) // in a container, the init's user is not the agent's
	})
}

// discardBefore writes the marker for readers, then punches a hole up to start. If the marker
// failed, as on a full disk, it is retried after the hole has freed space.
func discardBefore(f *os.File, start int64, writeMarker func() error) error {
	markerErr := writeMarker()
	if err := punchHole(f, start); err != nil {
		return errors.Join(markerErr, err)
	}
	if markerErr != nil {
		return writeMarker()
	}
	return nil
}

// punchHole deallocates the file before start.
func punchHole(f *os.File, start int64) error {
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, start)
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil // this file system keeps the entire log
	}
	return err
}

func (s *spool) countLost(n int, err error) {
	s.lost += int64(n)
	s.total += int64(n)
	s.cause = err
}

// writeLossNote logs how much output was lost, and reports whether that write succeeded.
func (s *spool) writeLossNote() bool {
	text := fmt.Sprintf("slipway: about %d bytes of output are missing here: %v", s.lost, s.cause)
	if err := s.write(appendRecord(nil, flagStderr|flagNote, time.Now(), []byte(text))); err != nil {
		return false
	}
	s.lost = 0
	return true
}

// close tries to write any pending loss note and closes the file. The counters and the offset are
// then final.
func (s *spool) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lost > 0 {
		s.writeLossNote()
	}
	return s.f.Close()
}
