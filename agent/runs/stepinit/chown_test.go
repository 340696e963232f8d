package stepinit

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// Everything in the directory changes owner, but symlink targets do not.
func TestGive(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	const nobody = 65534
	in, out := t.TempDir(), t.TempDir()
	err := errors.Join(
		os.MkdirAll(filepath.Join(in, "shut", "deep"), 0o700), os.WriteFile(filepath.Join(in, "shut", "deep", "file"), nil, 0o000),
		os.Chmod(filepath.Join(in, "shut"), 0), syscall.Mkfifo(filepath.Join(in, "pipe"), 0o600),
		os.WriteFile(filepath.Join(in, "program"), nil, 0o755), os.Chmod(filepath.Join(in, "program"), 0o755|os.ModeSetuid),
		os.WriteFile(filepath.Join(out, "secret"), nil, 0o000),
		os.Symlink(out, filepath.Join(in, "folder")), os.Symlink(filepath.Join(out, "secret"), filepath.Join(in, "link")),
		giveTree(in, nobody),
	)
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]os.FileMode{
		filepath.Join(in, "shut"):                 0o700,
		filepath.Join(in, "shut", "deep", "file"): 0o400,
		filepath.Join(in, "program"):              0o755,
		filepath.Join(out, "secret"):              0,
	} {
		info, err := os.Lstat(path)
		if err != nil {
			t.Fatal(err)
		}
		if given := info.Sys().(*syscall.Stat_t).Uid == nobody; info.Mode()&(os.ModePerm|os.ModeSetuid) != want || given != (want != 0) {
			t.Errorf("%s is %v, given: %t", path, info.Mode(), given)
		}
	}
	if info, err := os.Stat(out); err != nil || info.Sys().(*syscall.Stat_t).Uid != 0 {
		t.Errorf("the folder behind a link was given away: %v", err)
	}
}
