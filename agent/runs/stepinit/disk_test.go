package stepinit

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// newPipedSpool returns a spool and the output pipes for it.
func newPipedSpool(t *testing.T) (*spool, *outputs) {
	t.Helper()
	s, err := newSpool(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	out, err := newOutputs()
	if err != nil {
		t.Fatal(err)
	}
	return s, out
}

// Data left in a pipe at the drain deadline is still logged, because a slow disk may delay the
// reader for longer than drainGrace.
func TestEndOfOutputOnSlowDisk(t *testing.T) {
	t.Parallel()
	s, out := newPipedSpool(t)
	defer func() { _ = out.closeWriters() }() // simulates a process that holds the pipes open
	for i, text := range []string{strings.Repeat("out\n", 10_000), "err\nhalf"} {
		if _, err := out.write[i].WriteString(text); err != nil {
			t.Fatal(err)
		}
		out.read[i].setDrainDeadline(time.Unix(1, 0))
	}
	out.startPumps(s)
	out.pumps.Wait()
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
	entries, text := readAll(t, s.dir, 0)
	if strings.Count(text, "out\n") != 10_000 || !strings.Contains(text, "err\n") || !strings.Contains(text, "half") {
		t.Errorf("%d records are read: %.300q", len(entries), text)
	}
}

// A prompt has no newline, but must be logged to show why a step hangs.
func TestPromptIsNotHeldBack(t *testing.T) {
	t.Parallel()
	s, out := newPipedSpool(t)
	out.startPumps(s)
	said := ""
	for _, text := range []string{"Continue? ", "[y/N] ", "no\nbye"} {
		if _, err := out.write[0].WriteString(text); err != nil {
			t.Fatal(err)
		}
		said += text
		for late := time.After(30 * time.Second); ; {
			if _, got := readAll(t, s.dir, 0); got == said {
				break
			}
			select {
			case <-late:
				t.Fatalf("%q is not in the log", said)
			case <-time.After(5 * time.Millisecond):
			}
		}
	}
	if err := out.closeWriters(); err != nil {
		t.Fatal(err)
	}
	out.drain()
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
	if _, got := readAll(t, s.dir, 0); got != said {
		t.Errorf("the log has %q", got)
	}
}

func TestFullDisk(t *testing.T) {
	t.Parallel()
	s, err := newSpool(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	good := s.f
	pump(strings.NewReader("before\n"), 0, s)
	full := needs.Device(t, "/dev/full")
	defer full.Close()
	s.f = full
	pump(strings.NewReader("gone\ngone\n"), 0, s)
	s.f = good
	pump(strings.NewReader("after\n"), 0, s)
	if err := s.close(); s.total != 2*(headerSize+4) || err != nil {
		t.Errorf("%d lost, %v", s.total, err)
	}
	entries, _ := readAll(t, s.dir, 0)
	if len(entries) != 3 || string(entries[2].Data) != "after" ||
		!strings.Contains(string(entries[1].Data), "bytes of output are missing here") || !entries[1].Stderr {
		t.Errorf("records %+v", entries)
	}
}

// smallDisk returns a directory on a 1 MiB file system, and a function that fills it.
func smallDisk(t *testing.T) (dir string, fill func()) {
	t.Helper()
	needs.Root(t)
	dir = t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir, func() {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, "fill"), make([]byte, 2<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
			t.Fatal(err)
		}
	}
}

// On a full disk, the lease can still be renewed, and releasing read output frees space.
func TestOnFullDisk(t *testing.T) {
	t.Parallel()
	dir, fill := smallDisk(t)
	want := Lease{Deadline: 10 * time.Second, Grace: time.Second}
	if err := WriteLease(dir, want); err != nil {
		t.Fatal(err)
	}
	s, err := newSpool(dir)
	if err != nil {
		t.Fatal(err)
	}
	pump(strings.NewReader(strings.Repeat("0123456789abcde\n", 20_000)), 0, s)
	fill()
	for _, want.Deadline = range []time.Duration{99 * time.Second, 100 * time.Second, 7 * time.Second} {
		if err := WriteLease(dir, want); err != nil {
			t.Error(err)
		}
		if got, ok, err := ReadLease(dir); err != nil || !ok || got != want {
			t.Errorf("lease %+v, %t, %v; want %+v", got, ok, err, want)
		}
	}
	r, f, err := OpenLog(dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := r.GiveBack(s.off); err != nil {
		t.Error(err)
	}
	pump(strings.NewReader("room\n"), 0, s)
	if err := s.close(); s.total != 0 || err != nil {
		t.Errorf("%d bytes lost, %v", s.total, err)
	}
	if entries, text := readAll(t, dir, 0); len(entries) != 2 || !entries[0].Note || !strings.HasSuffix(text, "\nroom\n") {
		t.Errorf("%d records are read: %.300q", len(entries), text)
	}
}

// The exit record is written even if the step has filled the disk.
func TestExitRecordHasItsRoom(t *testing.T) {
	t.Parallel()
	dir, fill := smallDisk(t)
	if err := reserveExit(dir, 0o600); err != nil {
		t.Fatal(err)
	}
	fill()
	want := Exit{Code: 3, At: time.Unix(1000, 0), Error: strings.Repeat("x", 2000)}
	if err := WriteExit(dir, want); err != nil {
		t.Fatal(err)
	}
	got, ok, err := ReadExit(dir)
	if err != nil || !ok || got.Code != 3 || got.Error != want.Error {
		t.Errorf("%+v, %v, %v", got, ok, err)
	}
	// Also without a reservation, and with a record that exceeds it.
	other := t.TempDir()
	if err := errors.Join(WriteExit(other, Exit{Code: 4}), reserveExit(other, 0o600)); err != nil {
		t.Fatal(err)
	}
	if got, ok, err := ReadExit(other); err != nil || !ok || got.Code != 4 {
		t.Errorf("%+v, %v, %v", got, ok, err)
	}
	if err := WriteExit(other, Exit{Code: 5, Error: strings.Repeat("y", 3*reservedExitSize)}); err != nil {
		t.Fatal(err)
	}
	if got, ok, err := ReadExit(other); err != nil || !ok || got.Code != 5 || len(got.Error) != 3*reservedExitSize {
		t.Errorf("%+v, %v, %v", got.Code, ok, err)
	}
}
