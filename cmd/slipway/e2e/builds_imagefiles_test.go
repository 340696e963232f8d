//go:build e2e

package e2e

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// imageFile is an entry of an image's file system, without its times.
type imageFile struct {
	kind     byte
	mode     int64
	uid, gid int
	content  string // or the target of a link
	linkedTo string // the first name of a file with hard links
}

func (f imageFile) String() string {
	if f.kind == 0 {
		return "absent"
	}
	return fmt.Sprintf("{type %c, mode %o, owner %d:%d, %.20q, link %q}", f.kind, f.mode, f.uid, f.gid, f.content, f.linkedTo)
}

// imageFiles is a file system by absolute paths.
type imageFiles map[string]imageFile

// unpackImage applies an image's layers without an engine, which would substitute its own copy of a layer that it has built.
func unpackImage(img v1.Image) (imageFiles, error) {
	layers, err := img.Layers()
	if err != nil {
		return nil, err
	}
	files := imageFiles{}
	for _, layer := range layers {
		err = files.apply(layer)
		if err != nil {
			return nil, err
		}
	}
	return files, nil
}

func (files imageFiles) apply(layer v1.Layer) error {
	stream, err := layer.Uncompressed()
	if err != nil {
		return err
	}
	defer stream.Close()
	added := imageFiles{} // whiteouts hide only lower layers
	for r := tar.NewReader(stream); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			maps.Copy(files, added)
			return nil
		}
		if err != nil {
			return err
		}
		data, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		name := path.Join("/", h.Name)
		dir, base := path.Split(name)
		file := imageFile{kind: h.Typeflag, mode: h.Mode & 0o7777, uid: h.Uid, gid: h.Gid, content: string(data) + h.Linkname}
		if h.Typeflag == tar.TypeLink {
			file = added[path.Join("/", h.Linkname)]
			file.linkedTo = h.Linkname
		}
		switch {
		case base == ".wh..wh..opq":
			files.removeBelow(dir)
		case strings.HasPrefix(base, ".wh."):
			hidden := dir + strings.TrimPrefix(base, ".wh.")
			delete(files, hidden)
			files.removeBelow(hidden + "/")
		case h.Typeflag == tar.TypeDir:
			added[name] = file
		default:
			files.removeBelow(name + "/")
			added[name] = file
		}
	}
}

func (files imageFiles) removeBelow(prefix string) {
	maps.DeleteFunc(files, func(name string, _ imageFile) bool { return strings.HasPrefix(name, prefix) })
}

// withLinksAsCopies returns the files with each hard link replaced by a file with the same content, mode and owner.
func (files imageFiles) withLinksAsCopies() imageFiles {
	copies := imageFiles{}
	for name, file := range files {
		file.linkedTo = ""
		copies[name] = file
	}
	return copies
}

// sums returns what sha256sum prints for the regular files below /w.
func (files imageFiles) sums() string {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if strings.HasPrefix(name, "/w/") && files[name].kind == tar.TypeReg {
			fmt.Fprintf(&text, "%x  %s\n", sha256.Sum256([]byte(files[name].content)), name)
		}
	}
	return text.String()
}

// differences returns a line for each path that differs from want.
func (files imageFiles) differences(want imageFiles) (lines []string) {
	all := maps.Clone(files)
	maps.Copy(all, want)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if files[name] != want[name] {
			lines = append(lines, fmt.Sprintf("%s is %s, want %s", name, files[name], want[name]))
		}
	}
	return lines
}
