package git

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/runs/sourcearchive"
)

// lfsDirectory has the Git LFS objects of an imported archive, by ID.
const lfsDirectory = "lfs-objects"

var lfsID = regexp.MustCompile(`^[0-9a-f]{64}$`)

// linkBase gives the copy of a layer the objects of its base. Hard links let either copy be evicted alone.
func (dir localCopy) linkBase(first *tar.Header, importBase func(string) (forge.Copy, error)) error {
	sum, err := sourcearchive.BaseOf(first)
	if sum != "" && importBase == nil {
		err = sourcearchive.ErrNestedLayer
	}
	if err != nil {
		return fmt.Errorf("%w: %w", forge.ErrInvalid, err)
	}
	if sum == "" {
		return nil
	}
	base, err := importBase(sum)
	if err != nil {
		return err
	}
	for _, name := range []string{"objects/pack", lfsDirectory} {
		err = linkFiles(filepath.Join(string(base.(localCopy)), name), filepath.Join(string(dir), name))
		if err != nil {
			return fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
		}
	}
	return nil
}

func linkFiles(from, to string) error {
	files, err := os.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	err = errors.Join(err, os.MkdirAll(to, 0o700))
	for _, file := range files {
		if err == nil {
			err = os.Link(filepath.Join(from, file.Name()), filepath.Join(to, file.Name()))
		}
	}
	return err
}

// keepLFSObject stores the current entry if it is a Git LFS file that fits into the remaining bytes, and returns what remains then.
// Only a job that asks for a file which was too large fails.
func (dir localCopy) keepLFSObject(content io.Reader, h *tar.Header, left int64) (int64, error) {
	id := h.PAXRecords[sourcearchive.LFSRecord]
	if !lfsID.MatchString(id) || h.Size > left {
		return left, nil
	}
	name := filepath.Join(string(dir), lfsDirectory, id)
	err := os.MkdirAll(filepath.Dir(name), 0o700)
	if err != nil {
		return left, fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	}
	file, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, fs.ErrExist) { // another file has the same content
		return left, nil
	}
	if err != nil {
		return left, fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
	}
	_, err = io.Copy(file, content)
	return left - h.Size, errors.Join(err, file.Close())
}

// OpenLFSObject implements forge.Copy.
func (dir localCopy) OpenLFSObject(id string) (io.ReadCloser, error) {
	if !lfsID.MatchString(id) {
		return nil, fmt.Errorf("%w: %.80q is not the ID of a Git LFS object", forge.ErrInvalid, id)
	}
	file, err := os.Open(filepath.Join(string(dir), lfsDirectory, id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("the Git LFS object %s: %w", id, forge.ErrNotFound)
	}
	return file, err
}
