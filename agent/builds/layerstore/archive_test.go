package layerstore

import (
	"archive/tar"
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

func TestUnpackKeepsTypesAndModes(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	var err error
	for _, h := range []*tar.Header{
		{Name: "run/", Typeflag: tar.TypeDir, Mode: 0o1777},
		{Name: "var/run", Typeflag: tar.TypeSymlink, Linkname: "/run"},
		{Name: "var/run/tool", Typeflag: tar.TypeReg, Mode: 0o4755},
		{Name: "alias", Typeflag: tar.TypeLink, Linkname: "/run/tool", Mode: 0o4755},
		{Name: "pipe", Typeflag: tar.TypeFifo, Mode: 0o666},
		{Name: ".wh.deleted", Typeflag: tar.TypeReg},
	} {
		err = errors.Join(err, w.WriteHeader(h))
	}
	dir := t.TempDir()
	err = errors.Join(err, w.Close(), unpackInto(dir, &layer))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]fs.FileMode{
		"run":      fs.ModeDir | fs.ModeSticky | 0o777,
		"run/tool": fs.ModeSetuid | 0o755,
		"alias":    fs.ModeSetuid | 0o755,
		"pipe":     fs.ModeNamedPipe | 0o666,
		"deleted":  fs.ModeDevice | fs.ModeCharDevice,
	} {
		info, err := os.Lstat(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode() != want {
			t.Errorf("%s has mode %v, want %v", name, info.Mode(), want)
		}
	}
}
