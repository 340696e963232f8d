package docker

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/docker/docker/api/types/mount"
)

func TestFilesLeaveTheReadOnlyMount(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	older := filepath.Join(dir, "env")
	if err := os.WriteFile(older, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	for range 2 { // Prepare can be repeated
		for name, c := range map[string]struct{ source, target, want string }{
			"file":                 {older, scriptTarget, "/.slipway-files/script"},
			"directory":            {dir, recordTarget, recordTarget},
			"existing mount point": {older, envTarget, envTarget},
		} {
			mounts := []mount.Mount{{Source: c.source, Target: c.target}, {Source: dir, Target: linksTarget, ReadOnly: true}}
			err := createReadOnlyMountPoints(mounts)
			got := mounts[0].Target
			if err != nil || got != c.want || visiblePath(got) != c.target {
				t.Errorf("%s: mounted at %s, want %s: %v", name, got, c.want, err)
			}
		}
	}
}
