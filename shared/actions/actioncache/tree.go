package actioncache

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path"

	"github.com/klauspost/compress/zstd"
)

// extract replaces dir with the files of a tar archive in zstd. No entry can write outside dir.
func extract(r io.Reader, dir string, e edits) error {
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer z.Close()
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		return refusal{err}
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return refusal{err}
	}
	defer root.Close()
	archive := tar.NewReader(z)
	for count := 0; ; count++ {
		h, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF) && count == 0:
			return errors.New("the action has no files")
		case errors.Is(err, io.EOF):
			return nil
		case err == nil:
			err = extractEntry(root, h, archive, e)
		}
		if err != nil {
			return fmt.Errorf("cannot download the action: %w", err)
		}
	}
}

func extractEntry(root *os.Root, h *tar.Header, content io.Reader, e edits) error {
	if h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeSymlink {
		return nil
	}
	if err := root.MkdirAll(path.Dir(h.Name), 0o755); err != nil {
		return refusal{err}
	}
	if h.Typeflag == tar.TypeSymlink {
		return root.Symlink(h.Linkname, h.Name)
	}
	content, err := e.apply(h.Name, content)
	if err != nil {
		return err
	}
	f, err := root.OpenFile(h.Name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644|os.FileMode(h.Mode)&0o111)
	if err != nil {
		return refusal{err}
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, f.Close())
}
