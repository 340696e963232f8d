package pipeline

import (
	"archive/tar"
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

var fileWithContents = strings.Replace(plainFile, "port: 80,", "port: 80, files: { /etc/a: conf/a, /etc/empty: empty },", 1)

func TestBuildsStoreTheFilesOfTheirCommit(t *testing.T) {
	b := newBedIn(t, "services/api", fileWithContents)
	b.ship(files{"conf/a": "one", "empty": "\n"})
	b.ship(files{"conf/a": strings.Repeat("x", service.MaxContentSize+1)})
	releases := b.view().Releases("api")
	if len(releases) != 1 || string(releases[0].File.Contents["conf/a"]) != "one" || len(releases[0].File.Contents) != 2 {
		t.Fatalf("%+v", releases)
	}
	if builds := b.view().Builds(); len(builds) != 1 || !strings.Contains(builds[0].Error, "conf/a, which may have up to 64 KiB") {
		t.Errorf("%+v", builds)
	}
}

func TestUploadedWorkTreesProvideFiles(t *testing.T) {
	b := newBed(t, plainFile)
	var archive bytes.Buffer
	z, err := zstd.NewWriter(&archive)
	b.check(err)
	out := tar.NewWriter(z)
	for name, text := range (files{serviceFile: fileWithContents, "./conf/a": "one", "empty": ""}) {
		b.check(out.WriteHeader(&tar.Header{Name: name, Size: int64(len(text))}))
		_, err := io.WriteString(out, text)
		b.check(err)
	}
	b.check(out.Close())
	b.check(z.Close())
	b.cfg.Download = func(context.Context, string, int64, int64) (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(archive.Bytes())), nil
	}
	f, err := b.ServiceFile(t.Context(), &ci.Run{Tenant: "shop", Source: ci.Source{Archive: strings.Repeat("a", 64)}})
	if err != nil || string(f.Contents["conf/a"]) != "one" || len(f.Contents) != 2 {
		t.Errorf("%+v, %v", f, err)
	}
}
