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

// How much of a log is kept on disk: a step that floods it loses the oldest
// part, as a container does. The file's offsets stay true: what goes becomes a
// hole.
const (
	keepLog = int64(1280 << 20)
	cutStep = int64(64 << 20)
)

// cut says where the log begins that is still there.
type cut struct{ Start int64 }

// spool appends records to the log. Writing never fails for its callers: a step
// must not stand still because the disk is full. What could not be written is
// counted, and said in the log itself once there is room again.
type spool struct {
	mu    sync.Mutex
	f     *os.File
	off   int64 // of the end of the last whole record
	lost  int64 // bytes since the last note
	total int64 // bytes lost in all
	cause error

	dir   string
	keep  int64   // bytes of log to keep
	step  int64   // bytes that are cut off at once
	marks []int64 // ends of records, step apart, where the log may be cut
}

// MakeLog makes the files of a log that an init of any user can write. It may be
// repeated.
func MakeLog(dir string) error {
	f, err := os.OpenFile(LogPath(dir), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o666)
	if errors.Is(err, fs.ErrExist) {
		f, err = openPlain(LogPath(dir), os.O_WRONLY)
	}
	if err == nil {
		err = errors.Join(f.Chmod(0o666), f.Close()) // whatever the umask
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
	return &spool{f: f, dir: dir, keep: keepLog, step: cutStep}, nil
}

func (s *spool) append(records []byte) {
	if len(records) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lost > 0 && !s.note() {
		s.lose(len(records), s.cause)
		return
	}
	if err := s.write(records); err != nil {
		s.lose(len(records), err)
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

// cut makes a hole of all before start. Readers are told before it is made.
func (s *spool) cut(start int64) error {
	s.marks = s.marks[1:]
	return giveUp(s.f, start, func() error {
		return writeShared(s.dir, cutFile, cut{start}) // in a container another user's
	})
}

// giveUp makes a hole of all before an offset. Readers are told first; on a full disk
// there is only room for that behind the hole.
func giveUp(f *os.File, start int64, tell func() error) error {
	told := tell()
	if err := punch(f, start); err != nil {
		return errors.Join(told, err)
	}
	if told != nil {
		return tell()
	}
	return nil
}

// punch makes a hole of all before an offset.
func punch(f *os.File, start int64) error {
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, start)
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil // such a file system keeps it all
	}
	return err
}

func (s *spool) lose(n int, err error) {
	s.lost += int64(n)
	s.total += int64(n)
	s.cause = err
}

// note tells in the log what it lacks.
func (s *spool) note() bool {
	text := fmt.Sprintf("slipway: about %d bytes of output are missing here: %v", s.lost, s.cause)
	if err := s.write(record(nil, flagStderr|flagNote, time.Now(), []byte(text))); err != nil {
		return false
	}
	s.lost = 0
	return true
}

// close notes what is still to be noted. What was lost, and where the log ends, stands
// from then on.
func (s *spool) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lost > 0 {
		s.note()
	}
	return s.f.Close()
}
