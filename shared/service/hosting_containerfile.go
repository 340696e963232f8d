package service

import (
	"maps"
	"path"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Limits of the key `files`. A release stores the contents, so they are part of the replicated state.
const (
	MaxContainerFiles = 20        // of one mapping
	MaxContents       = 50        // files of a release
	MaxContentSize    = 64 << 10  // of one file
	MaxContentsSize   = 128 << 10 // of all files of a release
)

// ContainerFile is a file that is written into a container before it starts. It has a Source or a Secret.
type ContainerFile struct {
	Path string
	// Source is a path from the directory that holds .slipway, and a key of File.Contents.
	Source string `json:",omitempty"`
	Secret string `json:",omitempty"`
}

// Sources returns the sorted paths of the repository's files that any environment needs.
func (f *File) Sources() (paths []string) {
	for _, s := range append(slices.Collect(maps.Values(f.Environments)), f.Default) {
		files := s.Config.Files
		for _, p := range slices.Concat(s.Config.Processes, s.Config.Jobs) {
			files = slices.Concat(files, p.Files)
		}
		for _, file := range files {
			if file.Source != "" {
				paths = append(paths, file.Source)
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// ContentsDir returns the directory at which the sources of a service file start: the one that holds
// .slipway, or the file's own directory if it is elsewhere. The paths have slashes.
func ContentsDir(file string) string {
	for dir := path.Dir(file); dir != path.Dir(dir); dir = path.Dir(dir) {
		if path.Base(dir) == ".slipway" {
			return path.Dir(dir)
		}
	}
	return path.Dir(file)
}

// LoadContents fills in Contents. The function read returns a file, or nil if there is none. It need
// not return more than MaxContentSize+1 bytes.
func (f *File) LoadContents(read func(source string) ([]byte, error)) error {
	total := 0
	f.Contents = nil
	if n := len(f.Sources()); n > MaxContents {
		return ci.FieldErrorf(ci.Invalid, "files", "files: the release would have %d files, and the limit is %d", n, MaxContents)
	}
	for _, source := range f.Sources() {
		data, err := read(source)
		total += len(data)
		switch {
		case err != nil:
			return err
		case data == nil:
			return ci.FieldErrorf(ci.Invalid, "files",
				"files: there is no regular file %s; paths start at the directory that holds .slipway", source)
		case len(data) > MaxContentSize:
			return ci.FieldErrorf(ci.Invalid, "files", "files: %s is larger than %d KiB; put it into the image", source, MaxContentSize>>10)
		case total > MaxContentsSize:
			return ci.FieldErrorf(ci.Invalid, "files", "files: with %s, the files of the release are larger than %d KiB; put some into the image",
				source, MaxContentsSize>>10)
		case f.Contents == nil:
			f.Contents = map[string][]byte{}
		}
		f.Contents[source] = data
	}
	return nil
}
