package spares

import (
	"os"
	"path/filepath"
	"testing"
)

func TestKeepReturnsEverythingToTheCaller(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "a")
	if err := os.WriteFile(path, []byte("abc"), 0o600); err != nil {
		t.Fatal(err)
	}
	var p Pool
	left, err := p.Keep(path, Blank)
	if err != nil {
		t.Fatal(err)
	}
	if err := Blank(left); err != nil {
		t.Fatal(err)
	}
	p.Use(path)
	if got, err := os.ReadFile(left); err != nil || string(got) != "\n\n\n" {
		t.Errorf("%s holds %q, %v", left, got, err)
	}
	if err := Clear(dir); err != nil {
		t.Fatal(err)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 0 {
		t.Errorf("%v remain, %v", files, err)
	}
}
