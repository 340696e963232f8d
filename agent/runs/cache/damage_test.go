package cache

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestDamagedVolumeIsCreatedAgain(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(data, record string) error{
		"empty record":   func(_, record string) error { return os.Truncate(record, 0) },
		"missing record": func(_, record string) error { return os.Remove(record) },
		"missing data":   func(data, _ string) error { return os.RemoveAll(data) },
		"data is a file": func(data, _ string) error { return errors.Join(os.RemoveAll(data), os.WriteFile(data, nil, 0o600)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := New(Config{Dir: t.TempDir()})
			spec := ci.CacheSpec{Path: "/c", Key: "k"}
			data := acquire(t, m, request("a", "t", spec))
			put(t, data, "old")
			m.Release("a", true)
			err := damage(data, filepath.Join(filepath.Dir(data), "record.json"))
			if err != nil {
				t.Fatal(err)
			}
			err = m.Check(request("b", "t", spec))
			if err != nil {
				t.Errorf("the host fails its check: %v", err)
			}
			put(t, acquire(t, m, request("b", "t", spec)), "new")
			m.Release("b", true)
			if got := get(acquire(t, m, request("c", "t", spec))); got != "new" {
				t.Errorf("the cache has %q", got)
			}
		})
	}
}

func TestReadOnlyVolumeIsRefused(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	m := New(Config{Dir: t.TempDir()})
	spec := ci.CacheSpec{Path: "/c", Key: "k"}
	data := acquire(t, m, request("a", "t", spec))
	put(t, data, "old")
	m.Release("a", true)
	err := syscall.Mount("tmpfs", data, "tmpfs", syscall.MS_RDONLY, "size=1m")
	if err != nil {
		t.Fatal(err)
	}
	_, acquireErr := m.Acquire(t.Context(), request("b", "t", spec), quiet)
	checkErr := m.Check(request("b", "t", spec))
	otherErr := m.Check(request("b", "other", spec))
	err = syscall.Unmount(data, syscall.MNT_DETACH)
	if err != nil {
		t.Fatal(err)
	}
	if !errors.Is(acquireErr, syscall.EROFS) || !errors.Is(checkErr, syscall.EROFS) || otherErr != nil {
		t.Errorf("a step gets %v, its check %v, and another tenant's check %v", acquireErr, checkErr, otherErr)
	}
	err = m.Check(request("b", "t", spec))
	if err != nil {
		t.Errorf("after the repair: %v", err)
	}
}
