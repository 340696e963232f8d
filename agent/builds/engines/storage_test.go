package engines

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestStorageFor(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]string{
		"Docker version 20.10.24+dfsg1, build 5d6db84": pluginDriver,
		"Docker version 26.1.5+dfsg1, build 411e817":   pluginDriver,
		"Docker version 27.0.3, build 662f78c":         overlayDriver,
		"Docker version dev, build HEAD":               overlayDriver,
	} {
		got := storageFor(majorVersion(version), false)
		if got != want {
			t.Errorf("%s: got %s, want %s", version, got, want)
		}
	}
}

func TestStorageNeedsNativeDiff(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		info   storageInfo
		wanted string
		ok     bool
	}{
		"plugin":          {storageInfo{Driver: pluginDriver}, pluginDriver, true},
		"native":          {storageInfo{overlayDriver, [][2]string{{"Native Overlay Diff", "true"}}}, overlayDriver, true},
		"sizes and times": {storageInfo{overlayDriver, [][2]string{{"Native Overlay Diff", "false"}}}, overlayDriver, false},
		"unknown":         {storageInfo{Driver: "vfs"}, overlayDriver, false},
		"containerd":      {storageInfo{snapshotter, [][2]string{{"driver-type", "io.containerd.snapshotter.v1"}}}, snapshotter, true},
		"another store":   {storageInfo{overlayDriver, [][2]string{{"Native Overlay Diff", "true"}}}, snapshotter, false},
	} {
		err := c.info.check(c.wanted)
		if (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDataOfAnotherDriverIsDeleted(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	for driver, kept := range map[string]bool{pluginDriver: true, overlayDriver: false, snapshotter: false} {
		dir := t.TempDir()
		images := filepath.Join(dir, "image", pluginDriver)
		err := errors.Join(os.MkdirAll(images, 0o700), ownData(dir, 0, driver))
		if err != nil {
			t.Fatal(err)
		}
		_, err = os.Stat(images)
		if (err == nil) != kept {
			t.Errorf("%s: %v", driver, err)
		}
	}
}

func TestObsoleteEngineIsDeletedOnceUnused(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir(), RuntimeDir: t.TempDir()})
	key := Key{Tenant: "t"}
	old := m.paths(key.obsoleteName())
	err := errors.Join(
		os.MkdirAll(old.data(), 0o700),
		os.WriteFile(old.record(), []byte("{}"), 0o600),
		os.Mkdir(old.Run, 0o700),
		os.WriteFile(old.claim("running"), nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if m.Endpoint(key, "new").Control == old.control() {
		t.Error("a new attempt has the obsolete engine")
	}
	live := func(ci.AttemptID) bool { return true }
	err = m.Sweep(t.Context(), live)
	if err != nil || !slices.Contains(m.all(), old) {
		t.Fatalf("an engine in use was not kept: %v", err)
	}
	err = errors.Join(os.RemoveAll(old.Run), m.Sweep(t.Context(), live))
	if err != nil || len(m.all()) > 0 {
		t.Errorf("an unused engine was not deleted: %v", err)
	}
}
