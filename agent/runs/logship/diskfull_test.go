package logship

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

// smallDisk returns a directory on an 8 MiB file system, and functions that fill and free it.
func smallDisk(t *testing.T) (dir string, fill, free func()) {
	t.Helper()
	needs.Root(t)
	dir = t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	filler := filepath.Join(dir, "filler")
	fill = func() {
		if err := os.WriteFile(filler, make([]byte, 9<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Error(err)
		}
	}
	free = func() {
		if err := os.Remove(filler); err != nil {
			t.Error(err)
		}
	}
	return dir, fill, free
}

// A temporarily full disk loses no lines, whether the step keeps printing, stays silent for a long
// time, or exits meanwhile.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		full, silent time.Duration
		more         int // lines after it
	}{
		"prints": {diskFullTimeout / 2, 0, 10_000},
		"silent": {2 * diskFullTimeout, 3 * diskFullTimeout, 10},
		"ends":   {diskFullTimeout / 2, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, fill, free := smallDisk(t)
			synctest.Test(t, func(t *testing.T) {
				b := objectstoretest.Memory()
				s := newShipper(t, b)
				relieved := 0
				s.relieve = func() bool { relieved++; return false }
				l, stop := start(t, s, dir)
				defer stop()
				write(t, l, 0, 100)
				synctest.Wait()
				time.Sleep(time.Second)
				fill()
				time.AfterFunc(c.full, free)
				write(t, l, 100, 3000) // more than fits in the file's last page
				time.Sleep(c.silent)
				for i := 3000; i < 3000+c.more; i++ {
					if err := errors.Join(l.Room(t.Context()), l.Write(line(i))); err != nil {
						t.Fatal(err)
					}
				}
				m, err := l.Finish(t.Context())
				if err != nil || m.Truncated || relieved != 1 {
					t.Errorf("%+v, %v, relieved %d times", m, err, relieved)
				}
				checkLines(t, fetch(t, b, m), 3000+c.more)
			})
		})
	}
}

// A temporarily full disk loses no lines of the overflow or its replay.
func TestFullDiskInOverflow(t *testing.T) {
	t.Parallel()
	dir, fill, free := smallDisk(t)
	synctest.Test(t, func(t *testing.T) {
		const lines = 20_000
		b := objectstoretest.Memory()
		l, stop := start(t, newLimitedShipper(b, 400_000, 1<<30), dir)
		defer stop()
		for i := range lines {
			if i == lines*3/4 {
				fill()
				time.AfterFunc(diskFullTimeout/2, free)
			}
			if err := errors.Join(l.Room(t.Context()), l.Write(line(i))); err != nil {
				t.Fatal(err)
			}
		}
		if l.overflow == nil {
			t.Fatal("it has not overflowed")
		}
		fill()
		time.AfterFunc(diskFullTimeout/2, free)
		m, err := l.Finish(t.Context())
		if err != nil || m.Truncated {
			t.Errorf("%+v, %v", m, err)
		}
		checkLines(t, fetch(t, b, m), lines)
	})
}

// A writer gets an error after waiting for diskFullTimeout.
func TestDiskStaysFull(t *testing.T) {
	t.Parallel()
	dir, fill, _ := smallDisk(t)
	synctest.Test(t, func(t *testing.T) {
		l, err := newShipper(t, objectstoretest.Memory()).Open("a1", dir, testPath)
		if err != nil {
			t.Fatal(err)
		}
		tasks := lifecycle.NewTasks(t.Context())
		tasks.Go("log", func(ctx context.Context) { _ = l.Run(ctx) })
		fill()
		began := time.Now()
		for i := 0; err == nil; i++ {
			err = errors.Join(l.Room(t.Context()), l.Write(line(i)))
		}
		if took := time.Since(began); !errors.Is(err, syscall.ENOSPC) || took < diskFullTimeout || took > diskFullTimeout+time.Second {
			t.Errorf("after %s: %v", took, err)
		}
		if m, err := l.Finish(t.Context()); err != nil || !m.Truncated {
			t.Errorf("%+v, %v", m, err)
		}
		_ = tasks.Stop()
		if err := l.Close(); err == nil {
			t.Error("closing does not tell that the end is lost")
		}
	})
}
