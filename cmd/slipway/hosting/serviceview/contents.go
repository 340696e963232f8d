package serviceview

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/shared/service"
)

// Contents reads the files that a service file at path names under `files`. No link may lead
// out of their directory, so a checkout cannot put other files of this host into a release.
func Contents(path string, file *service.File) (map[string][]byte, error) {
	if file == nil || len(file.Sources()) == 0 {
		return nil, nil
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(filepath.FromSlash(service.ContentsDir(filepath.ToSlash(path))))
	if err != nil {
		return nil, err
	}
	defer root.Close()
	err = file.LoadContents(func(source string) ([]byte, error) {
		info, err := root.Stat(source)
		if errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
			return nil, nil
		}
		f, err := root.Open(source)
		if err != nil {
			return nil, fmt.Errorf("files: cannot read %s: %w", source, err)
		}
		defer f.Close()
		return io.ReadAll(io.LimitReader(f, service.MaxContentSize+1))
	})
	return file.Contents, err
}
