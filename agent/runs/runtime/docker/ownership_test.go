package docker

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// Another step can add symlinks to a shared cache at any time. Their targets must keep their owner
// and mode.
func TestMakeWritableIgnoresSymlinks(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	for _, user := range []string{"1234:1234", "somebody"} {
		dir, host := t.TempDir(), t.TempDir()
		if err := errors.Join(os.Mkdir(dir+"/sub", 0o755), os.Symlink(host, dir+"/link")); err != nil {
			t.Fatal(err)
		}
		for i := range 100 {
			for _, in := range []string{host, dir + "/sub"} {
				if err := os.WriteFile(filepath.Join(in, fmt.Sprint(i)), nil, 0o600); err != nil {
					t.Fatal(err)
				}
			}
		}
		var step errgroup.Group
		over := make(chan struct{})
		step.Go(func() error {
			for {
				select {
				case <-over:
					return nil
				default:
				}
				if err := unix.Renameat2(unix.AT_FDCWD, dir+"/sub", unix.AT_FDCWD, dir+"/link", unix.RENAME_EXCHANGE); err != nil {
					return err
				}
			}
		})
		for range 300 {
			if err := errors.Join(os.Lchown(dir, 0, 0), os.Chmod(dir, 0o755)); err != nil {
				t.Error(err)
			}
			_ = makeWritable(t.Context(), []string{dir}, user, false) // errors are expected during the race
		}
		close(over)
		if err := step.Wait(); err != nil {
			t.Error(err)
		}
		for i := range 100 {
			info, err := os.Stat(filepath.Join(host, fmt.Sprint(i)))
			if err != nil {
				t.Fatal(err)
			}
			if st, ok := info.Sys().(*syscall.Stat_t); !ok || st.Uid != 0 || info.Mode().Perm() != 0o600 {
				t.Fatalf("for %s, a file outside belongs to %d now, with mode %v", user, st.Uid, info.Mode())
			}
		}
	}
}

// The directory becomes writable for every form of image user.
func TestMakeWritable(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	for user, want := range map[string]struct {
		uid  uint32
		mode os.FileMode
	}{"1234": {1234, 0o644}, "somebody": {0, 0o666}, "": {0, 0o644}} {
		dir := t.TempDir()
		file := filepath.Join(dir, "a/b/c")
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, nil, 0o644), os.Symlink("/no/such", dir+"/a/link")); err != nil {
			t.Fatal(err)
		}
		if err := makeWritable(t.Context(), []string{dir}, user, false); err != nil {
			t.Errorf("%q: %v", user, err)
		}
		info, err := os.Stat(file)
		if err != nil {
			t.Fatal(err)
		}
		if st, ok := info.Sys().(*syscall.Stat_t); !ok || st.Uid != want.uid || info.Mode() != want.mode {
			t.Errorf("for %q it belongs to %d with mode %v, want %+v", user, st.Uid, info.Mode(), want)
		}
	}
}
