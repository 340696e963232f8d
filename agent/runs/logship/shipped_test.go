package logship

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// The chunk list stays complete after a temporarily full disk. A missing entry would keep the
// entire spool on disk.
func TestListAfterFullDisk(t *testing.T) {
	full := needs.Device(t, "/dev/full")
	dir := t.TempDir()
	list := &chunkList{name: filepath.Join(dir, shippedFile)}
	if err := list.open(); err != nil {
		t.Fatal(err)
	}
	defer list.close()
	add := func(n int) error {
		list.add(shippedLine{Chunk: logpath.Chunk{N: n, Line: int64(n), Lines: 1}})
		return list.flush()
	}
	if err := add(1); err != nil {
		t.Fatal(err)
	}
	disk := list.file
	list.file = full
	for n := 2; n < 4; n++ {
		if err := add(n); err == nil {
			t.Fatal("a full disk took it")
		}
	}
	if _, err := unix.Pwrite(int(disk.Fd()), []byte(`{"n":2,"li`), list.end); err != nil { // simulate a partial write
		t.Fatal(err)
	}
	list.file = disk
	if err := add(4); err != nil {
		t.Fatal(err)
	}
	s, err := loadShipped(dir)
	if err != nil || len(s.index.Chunks) != 4 || s.index.Lines != 5 {
		t.Errorf("%+v, %v", s.index, err)
	}
}
