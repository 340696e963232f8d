package lfs

import (
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestPointers(t *testing.T) {
	t.Parallel()
	text := "version https://git-lfs.github.com/spec/v1\noid sha256:" + strings.Repeat("a", 64) + "\nsize 8\n"
	got := Pointers(fstest.MapFS{
		".gitattributes":     {Data: []byte("# *.png filter=lfs\n*.sh text\n")},
		"untracked.png":      {Data: []byte(text)},
		"web/.gitattributes": {Data: []byte("*.png filter=lfs -text\n")},
		"web/.git/object":    {Data: []byte(text)},
		"web/crlf.png":       {Data: []byte(strings.ReplaceAll(text, "\n", "\r\n"))},
		"web/deep/logo.png":  {Data: []byte(text)},
		"web/fetched.png":    {Data: make([]byte, len(text))},
		"web/link.png":       {Data: []byte("crlf.png"), Mode: fs.ModeSymlink},
		"web/quoted.md":      {Data: []byte(text + "is a pointer")},
	})
	want := []string{"web/crlf.png", "web/deep/logo.png"}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
