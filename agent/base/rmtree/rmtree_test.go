package rmtree

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

func write(t *testing.T, name string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte("precious"), 0o644); err != nil {
		t.Fatal(err)
	}
}

// What is mounted in a folder outlives it.
func TestMounts(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	host, work := t.TempDir(), filepath.Join(t.TempDir(), "a work space")
	write(t, host+"/deep/file")
	write(t, work+"/own")
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(filepath.Dir(work), link); err != nil {
		t.Fatal(err)
	}
	for _, at := range []string{"root/dev", "root/dev", "other"} {
		at = filepath.Join(work, at)
		if err := os.MkdirAll(at, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := unix.Mount(host, at, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			t.Fatal(err)
		}
	}
	if err := RemoveAll(filepath.Join(link, filepath.Base(work))); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(work); !os.IsNotExist(err) {
		t.Errorf("the folder is still there: %v", err)
	}
	if _, err := os.Stat(host + "/deep/file"); err != nil {
		t.Errorf("what was mounted is lost: %v", err)
	}
}

// A cache of Go modules, which nobody may write to, is no obstacle to its owner.
func TestClosedFolders(t *testing.T) {
	t.Parallel()
	needs.Root(t) // to be somebody else
	dir, err := os.MkdirTemp("/tmp", "rmtree")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	write(t, dir+"/mod/x@v1/go.mod")
	if out, err := exec.Command("chown", "-R", "65534:65534", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, d := range []string{"/mod/x@v1", "/mod"} {
		if err := os.Chmod(dir+d, 0o555); err != nil {
			t.Fatal(err)
		}
	}
	self := filepath.Join(dir, "test") // where anybody may run it
	if out, err := exec.Command("cp", os.Args[0], self).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	cmd := exec.Command(self, "-test.run", "^TestRemoveAsNobody$")
	cmd.Dir = "/"
	cmd.Env = append(os.Environ(), "RMTREE="+dir+"/mod")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	if _, err := os.Stat(dir + "/mod"); !os.IsNotExist(err) {
		t.Errorf("the folder is still there: %v", err)
	}
}

// TestRemoveAsNobody is what TestClosedFolders runs as another user.
func TestRemoveAsNobody(t *testing.T) {
	t.Parallel()
	dir := os.Getenv("RMTREE")
	if dir == "" {
		return
	}
	if err := RemoveAll(dir); err != nil {
		t.Error(err)
	}
}

func TestPlain(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{`/a`: "/a", `/a\040b\134`: `/a b\`, `/a\9`: `/a\9`} {
		if got := plain(in); got != want {
			t.Errorf("%q is %q, want %q", in, got, want)
		}
	}
}
