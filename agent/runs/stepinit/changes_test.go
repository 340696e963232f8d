package stepinit

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// newWatchedLog returns the spool of a simulated running step, and a watch on it.
func newWatchedLog(t *testing.T, of *Watches) (s *spool, alive *os.File, c *Changes) {
	t.Helper()
	dir := t.TempDir()
	s, err := newSpool(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Mkfifo(filepath.Join(dir, aliveFile), 0o600); err != nil {
		t.Fatal(err)
	}
	if alive, err = os.OpenFile(filepath.Join(dir, aliveFile), os.O_RDWR, 0); err != nil {
		t.Fatal(err)
	}
	w, err := OpenWatch(dir)
	if err != nil {
		t.Fatal(err)
	}
	if c, err = of.Changes(w, dir); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = c.poll.Close() // in case the test has not closed it
		_ = alive.Close()
		_ = w.Close()
	})
	return s, alive, c
}

// A reader is woken by each write and by the end of the init, not by a clock.
func TestChangesWake(t *testing.T) {
	t.Parallel()
	s, alive, c := newWatchedLog(t, new(Watches))
	if gone, err := c.Wait(t.Context(), time.Millisecond); gone || err != nil {
		t.Fatalf("a quiet log: gone %v, %v", gone, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for range 100 {
		s.append(appendRecord(nil, 0, time.Now(), []byte("line")))
		if gone, err := c.Wait(ctx, time.Hour); gone || err != nil {
			t.Fatalf("after a write: gone %v, %v", gone, err)
		}
	}
	ended := time.AfterFunc(20*time.Millisecond, func() { _ = alive.Close() })
	defer ended.Stop()
	for gone := false; !gone; {
		var err error
		if gone, err = c.Wait(ctx, time.Hour); err != nil {
			t.Fatalf("at the end of the init: %v", err)
		}
	}
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
}

func TestChangesAreCanceled(t *testing.T) {
	t.Parallel()
	s, _, c := newWatchedLog(t, new(Watches))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := c.Wait(ctx, time.Hour); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("canceled, it says %v", err)
	}
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
}

// GiveBack frees disk space. The reader continues after the released range, and one that starts
// inside it gets a note.
func TestGiveBack(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := newSpool(dir)
	if err != nil {
		t.Fatal(err)
	}
	data := make([]byte, 8<<10)
	for range 256 {
		s.append(appendRecord(nil, 0, time.Now(), data))
	}
	r, f, err := OpenLog(dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var at int64
	for range 200 {
		e, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		at = e.End
	}
	if err := r.GiveBack(at); err != nil {
		t.Fatal(err)
	}
	for i := range 56 {
		if e, err := r.Next(); err != nil || len(e.Data) != len(data) {
			t.Fatalf("record %d behind the hole: %d bytes, %v", i, len(e.Data), err)
		}
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		t.Fatal(err)
	}
	if used := st.Blocks * 512; used > 700<<10 {
		t.Errorf("%d bytes are on disk still", used)
	}
	late, f2, err := OpenLog(dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f2.Close()
	if e, err := late.Next(); err != nil || e.End != at {
		t.Errorf("a late reader gets %+v, %v", e, err)
	}
	if e, err := late.Next(); err != nil || len(e.Data) != len(data) {
		t.Errorf("and then %d bytes, %v", len(e.Data), err)
	}
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
}

// A reused inotify instance reports only events of its new log.
func TestWatchesAreUsedAgain(t *testing.T) {
	t.Parallel()
	var pool Watches
	var before int
	for round, gone := range []bool{false, true, false} {
		s, _, c := newWatchedLog(t, &pool)
		if round > 0 && c.inotify != before {
			t.Errorf("round %d has instance %d, the one before had %d", round, c.inotify, before)
		}
		before = c.inotify
		var told [4096]byte
		if n, err := unix.Read(c.inotify, told[:]); !errors.Is(err, unix.EAGAIN) {
			t.Errorf("round %d begins with %d bytes of old news, %v", round, n, err)
		}
		s.append(appendRecord(nil, 0, time.Now(), []byte("line")))
		if over, err := c.Wait(t.Context(), time.Minute); over || err != nil {
			t.Errorf("round %d: over %v, %v", round, over, err)
		}
		if gone {
			if err := os.RemoveAll(s.dir); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
