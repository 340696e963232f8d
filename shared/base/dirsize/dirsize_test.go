package dirsize

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOf(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "a", "b"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, size := range map[string]int{"one": 5000, "a/b/two": 70} {
		if err := os.WriteFile(filepath.Join(dir, name), make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("one", filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	if n, err := Of(dir); n != 5070 || err != nil {
		t.Errorf("%d bytes, %v; want 5070", n, err)
	}
	hole := filepath.Join(dir, "hole")
	if err := os.WriteFile(hole, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(hole, 1<<30); err != nil {
		t.Fatal(err)
	}
	if n, err := Of(dir); n > 1<<20 || err != nil {
		t.Errorf("with a hole of a GiB %d bytes, %v", n, err)
	}
	if n, err := Of(filepath.Join(dir, "none")); n != 0 || err != nil {
		t.Errorf("a folder that is gone: %d, %v", n, err)
	}
}
