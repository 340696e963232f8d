package stepinit

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// A reader reports corrupt data, finds the records after it and reaches the end.
func TestDamage(t *testing.T) {
	t.Parallel()
	line := func(text string) []byte { return appendRecord(nil, 0, time.Now(), []byte(text)) }
	for name, between := range map[string][]byte{
		"a byte":            {0},
		"half a head":       {magic, 0, 9},
		"an endless record": append([]byte{magic, 0, 0xff, 0xff}, make([]byte, 8)...),
		"flags of no kind":  append([]byte{magic, 0xff, 0, 0}, make([]byte, 8)...),
		"more than a read":  bytes.Repeat([]byte("text "), 100_000),
		"near misses":       bytes.Repeat([]byte{magic, 0xff}, 200_000),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			if err := os.WriteFile(LogPath(dir), bytes.Join([][]byte{line("one"), between, line("two"), line("three")}, nil), 0o600); err != nil {
				t.Fatal(err)
			}
			all, text := readAll(t, dir, 0)
			if !strings.HasPrefix(text, "one\nslipway: ") || !strings.HasSuffix(text, "\ntwo\nthree\n") || len(all) != 4 || !all[1].Note {
				t.Errorf("%d records are read: %.300q", len(all), text)
			}
			// Resuming after the note returns the remaining records.
			if _, rest := readAll(t, dir, all[1].End); rest != "two\nthree\n" {
				t.Errorf("behind the note comes %.300q", rest)
			}
		})
	}
}

// A hole of any size is skipped without reading it.
func TestHoleInLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f, err := os.Create(LogPath(dir))
	if err != nil {
		t.Fatal(err)
	}
	const far = 1 << 40
	_, err = f.WriteAt(appendRecord(nil, 0, time.Now(), []byte("far")), far)
	if err = errors.Join(err, f.Close()); errors.Is(err, unix.EFBIG) && os.Getenv(needs.NoSkip) != "1" {
		t.Skip("this file system has no sparse files of 1 TiB")
	} else if err != nil {
		t.Fatal(err)
	}
	if _, text := readAll(t, dir, 0); !strings.HasSuffix(text, "\nfar\n") {
		t.Errorf("read is %.300q", text)
	}
}

// The reader forgets a partial record that the writer truncated on a full disk.
func TestHalfRecordIsTakenBack(t *testing.T) {
	t.Parallel()
	s, err := newSpool(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	r, f, err := OpenLog(s.dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	half := appendRecord(nil, 0, time.Now(), make([]byte, 5000))[:4096]
	if _, err := s.f.WriteAt(half, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Next(); !errors.Is(err, io.EOF) || !r.Torn() {
		t.Errorf("half a record: %v, torn %t", err, r.Torn())
	}
	if err := s.f.Truncate(0); err != nil {
		t.Fatal(err)
	}
	s.append(appendRecord(nil, 0, time.Now(), []byte("whole")))
	if e, err := r.Next(); err != nil || string(e.Data) != "whole" {
		t.Errorf("%q, %v", e.Data, err)
	}
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
}

// A file that a step has replaced with a symlink or FIFO is not followed and does not block.
func TestNoPlainFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := errors.Join(unix.Mkfifo(LogPath(dir), 0o666), os.Symlink("/etc/passwd", dir+"/"+exitFile)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := OpenLog(dir, 0); err == nil || errors.Is(err, os.ErrNotExist) {
		t.Errorf("a FIFO for a log: %v", err)
	}
	if err := MakeLog(dir); err == nil {
		t.Error("a FIFO is made a log")
	}
	if _, ok, err := ReadExit(dir); ok || err == nil || !strings.Contains(err.Error(), "not a regular file") && !strings.Contains(err.Error(), "replaced") {
		t.Errorf("a link for an exit record: %t, %v", ok, err)
	}
	other := t.TempDir()
	if err := os.WriteFile(other+"/"+exitFile, bytes.Repeat([]byte(" "), maxJSONSize+1), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, ok, err := ReadExit(other); ok || err == nil {
		t.Errorf("a huge exit record: %t, %v", ok, err)
	}
}
