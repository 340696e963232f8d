// Package lfs recognizes the pointer files that stand in for Git LFS content that has not been fetched.
package lfs

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// AttributesFile is the name of the files that assign paths to Git LFS.
const AttributesFile = ".gitattributes"

const (
	minPointerSize = 120
	maxPointerSize = 1024
	maxAttributes  = 1 << 20
	maxListed      = 5
)

var (
	pointer = regexp.MustCompile(`^version https://git-lfs\.github\.com/spec/v1\r?\n(ext-.*\n)*oid sha256:([0-9a-f]{64})\r?\nsize \d+\s*$`)
	filter  = regexp.MustCompile(`(?m)^[ \t]*[^#\s].*[ \t]filter=lfs(\s|$)`)
)

// Tracks reports whether the text of an AttributesFile assigns any path to Git LFS.
func Tracks(attributes string) bool { return filter.MatchString(attributes) }

// IsPointer reports whether the entry at name is a pointer. A file that cannot be read is none.
func IsPointer(fsys fs.FS, name string, entry fs.DirEntry) bool {
	info, err := entry.Info()
	if err != nil || !info.Mode().IsRegular() || info.Size() < minPointerSize || info.Size() > maxPointerSize {
		return false
	}
	data, err := fs.ReadFile(fsys, name)
	return err == nil && pointer.Match(data)
}

// ObjectID returns the object that a pointer file names, or "" for any other file.
func ObjectID(fsys fs.FS, name string, size int64) string {
	if size < minPointerSize || size > maxPointerSize {
		return ""
	}
	data, _ := fs.ReadFile(fsys, name) // empty on an error
	match := pointer.FindSubmatch(data)
	if match == nil {
		return ""
	}
	return string(match[len(match)-1])
}

// Pointers returns the pointers in a work tree. It reads files only below a directory that uses Git LFS,
// follows no symbolic link, and skips what it cannot read.
func Pointers(fsys fs.FS) []string { return pointersBelow(fsys, ".", false) }

func pointersBelow(fsys fs.FS, dir string, tracked bool) (names []string) {
	entries, _ := fs.ReadDir(fsys, dir)
	hasAttributes := slices.ContainsFunc(entries, func(entry fs.DirEntry) bool { return entry.Name() == AttributesFile })
	tracked = tracked || (hasAttributes && tracksIn(fsys, dir))
	for _, entry := range entries {
		name := path.Join(dir, entry.Name())
		switch {
		case entry.Name() == ".git":
		case entry.IsDir():
			names = append(names, pointersBelow(fsys, name, tracked)...)
		case tracked && IsPointer(fsys, name, entry):
			names = append(names, name)
		}
	}
	return names
}

func tracksIn(fsys fs.FS, dir string) bool {
	name := path.Join(dir, AttributesFile)
	info, err := fs.Lstat(fsys, name)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxAttributes {
		return false
	}
	data, err := fs.ReadFile(fsys, name)
	return err == nil && Tracks(string(data))
}

// Describe names the first few pointers, for a message.
func Describe(names []string) string {
	text := "Git LFS pointers in place of the content of " + strings.Join(names[:min(len(names), maxListed)], ", ")
	if len(names) > maxListed {
		text += fmt.Sprintf(" and %d more", len(names)-maxListed)
	}
	return text
}

// Remedy says how a step gets the content, from an uploaded work tree or from a repository.
func Remedy(uploaded bool) string {
	if uploaded {
		return "run `git lfs install` and `git lfs pull` in your work tree"
	}
	return "remove `lfs: false` from the checkout, or the files from lfs.fetchexclude in .lfsconfig"
}
