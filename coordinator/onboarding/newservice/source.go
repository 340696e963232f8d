package newservice

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"path"
	"strings"
)

// The limits of one plan. Each file costs a request to the forge.
const (
	maxReads = 200
	maxBytes = 16 << 20
)

// Repository reads one commit. Paths start at the root of the repository.
type Repository interface {
	// Files lists the commit's paths. In a very large repository it omits the deepest.
	Files() ([]string, error)
	// Read returns nil if the path is not a regular file, or is too large.
	Read(path string) ([]byte, error)
}

// source keeps the first error of a Repository, because package project takes an unreadable file for an empty one.
type source struct {
	repo  Repository
	files []string
	texts map[string][]byte
	reads int
	bytes int
	err   error
}

func (s *source) read(name string) []byte {
	if text, ok := s.texts[name]; ok {
		return text
	}
	if s.reads++; s.err != nil || s.exceeded() {
		return nil
	}
	if s.texts == nil {
		s.texts = map[string][]byte{}
	}
	s.texts[name], s.err = s.repo.Read(name)
	s.bytes += len(s.texts[name])
	return s.texts[name]
}

func (s *source) exceeded() bool { return s.reads > maxReads || s.bytes > maxBytes }

func (s *source) all() []string {
	if s.files == nil && s.err == nil {
		s.files, s.err = s.repo.Files()
	}
	return s.files
}

// below lists the files of a directory and its subdirectories, relative to it.
func (s *source) below(dir string) (files []string) {
	prefix := strings.TrimPrefix(path.Clean(cmp.Or(dir, "."))+"/", "./")
	for _, name := range s.all() {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			files = append(files, rest)
		}
	}
	return files
}

// directory is an fs.FS whose regular files can be read, but not listed.
type directory struct {
	src *source
	dir string
}

// Open implements fs.FS.
func (d directory) Open(name string) (fs.File, error) {
	text := d.src.read(path.Join(d.dir, name))
	if text == nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	return openFile{bytes.NewReader(text)}, nil
}

type openFile struct{ *bytes.Reader }

func (openFile) Stat() (fs.FileInfo, error) { return nil, errors.ErrUnsupported }
func (openFile) Close() error               { return nil }
