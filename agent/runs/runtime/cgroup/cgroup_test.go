package cgroup

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func folder(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestBothVersionsAreRead(t *testing.T) {
	t.Parallel()
	want := ci.Usage{CPU: 1500 * time.Millisecond, MaxMemory: 6000, ReadBytes: 30, WriteBytes: 70}
	one := folder(t, map[string]string{
		"cpuacct.usage":         "1500000000\n",
		"memory.usage_in_bytes": "10000\n",
		"memory.stat":           "cache 5000\ninactive_file 1\ntotal_inactive_file 3000\ntotal_active_file 1000\n",
		"blkio.throttle.io_service_bytes_recursive": "8:0 Read 10\n8:0 Write 70\n8:0 Sync 80\n8:16 Read 20\nTotal 100\n",
	})
	two := folder(t, map[string]string{
		"cpu.stat":       "usage_usec 1500000\nuser_usec 1\n",
		"memory.current": "10000\n",
		"memory.stat":    "anon 1\ninactive_file 3000\nactive_file 1000\n",
		"io.stat":        "8:0 rbytes=10 wbytes=70 rios=1 wios=1 dbytes=0\n8:16 rbytes=20 wbytes=0\n",
	})
	for name, g := range map[string]Group{
		"one": {CPU: one, Memory: one, IO: one},
		"two": {CPU: two, Memory: two, IO: two, Unified: true},
	} {
		got, err := g.Usage()
		if err != nil || got != want {
			t.Errorf("version %s: got %+v, %v; want %+v", name, got, err, want)
		}
	}
	if _, err := (Group{CPU: filepath.Join(one, "gone")}).Usage(); ci.KindOf(err) != ci.NotFound {
		t.Errorf("a group that is gone: got %v, want not found", err)
	}
}

func TestAGroupIsFoundByItsWord(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "mounts")
	text := "cgroup /c/cpuacct cgroup rw,cpuacct 0 0\ncgroup /c/memory cgroup rw,memory 0 0\ncgroup2 /c/unified cgroup2 rw 0 0\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	points, err := mounts(file)
	if err != nil {
		t.Fatal(err)
	}
	v1 := []byte("5:memory:/docker/abc\n4:cpu,cpuacct:/docker/abc\n0::/\n")
	if got, want := find(v1, points, "abc"), (Group{CPU: "/c/cpuacct/docker/abc", Memory: "/c/memory/docker/abc"}); got != want {
		t.Errorf("version 1: got %+v, want %+v", got, want)
	}
	v2 := []byte("0::/system.slice/docker-abc.scope\n")
	dir := "/c/unified/system.slice/docker-abc.scope"
	if got, want := find(v2, points, "abc"), (Group{CPU: dir, Memory: dir, IO: dir, Unified: true}); got != want {
		t.Errorf("version 2: got %+v, want %+v", got, want)
	}
	if got := find(v1, points, "other"); got != (Group{}) {
		t.Errorf("a stranger's process: got %+v, want nothing", got)
	}
}

// What an engine left below a group does not keep it there.
func TestRemoveWithGroupsBelow(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "group")
	if err := os.MkdirAll(filepath.Join(dir, "container", "system.slice"), 0o755); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := Remove(t.Context(), dir); err != nil {
			t.Error(err)
		}
	}
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("it is there: %v", err)
	}
}
