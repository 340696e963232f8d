package atomicfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestReplace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	check := func(content string, mode os.FileMode) {
		t.Helper()
		got, err := os.ReadFile(path)
		if err != nil || string(got) != content {
			t.Errorf("content %q, %v; want %q", got, err, content)
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != mode {
			t.Errorf("stat: %v, %v; want mode %v", info, err, mode)
		}
		if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
			t.Errorf("the directory holds %v, %v", files, err)
		}
	}
	if err := Write(path, []byte("first"), 0o666); err != nil {
		t.Fatal(err)
	}
	check("first", 0o666)
	if err := WriteUnsynced(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	check("", 0o600)
	for _, write := range []func(string, any, os.FileMode) error{WriteJSON, WriteJSONUnsynced} {
		if err := write(path, []int{1}, 0o640); err != nil {
			t.Fatal(err)
		}
		if write(path, func() {}, 0o600) == nil {
			t.Error("a value without an encoding was written")
		}
		check("[1]", 0o640)
		if err := WriteUnsynced(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	broken := errors.New("broken")
	err := WriteFunc(path, 0o644, func(w io.Writer) error {
		_, _ = io.WriteString(w, "half")
		return broken
	})
	if !errors.Is(err, broken) {
		t.Errorf("got %v, want the error of fill", err)
	}
	check("", 0o600)
}
