//go:build e2e

package e2e

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/imagemodel"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// bulkFiles take an engine a few seconds to unpack.
const bulkFiles = 3000

func staticBusybox(t testing.TB) string {
	data, err := os.ReadFile(needs.Program(t, "busybox"))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func bulkArchive(t testing.TB) string {
	files := map[string]string{}
	for i := range bulkFiles {
		files[fmt.Sprint("file", i)] = ""
	}
	return tarOfFiles(t, files)
}

// tarOfFiles makes all files executable.
func tarOfFiles(t testing.TB, files map[string]string) string {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		err := w.WriteHeader(&tar.Header{Name: strings.TrimPrefix(name, "/"), Mode: 0o755, Size: int64(len(files[name]))})
		if err == nil {
			_, err = io.WriteString(w, files[name])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	err := w.Close()
	if err != nil {
		t.Fatal(err)
	}
	return archive.String()
}

// assemble creates one platform of an image without an engine.
func (m *imageModel) assemble(arch string, stamps imagemodel.Files) v1.Image {
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: arch, RootFS: v1.RootFS{Type: "layers"}})
	if err != nil {
		m.t.Fatal(err)
	}
	for _, files := range []map[string]string{{"busybox": m.files[imagemodel.BusyboxFile]}, stamps} {
		archive := tarOfFiles(m.t, files)
		layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(archive)), nil })
		if err == nil {
			image, err = mutate.AppendLayers(image, layer)
		}
		if err != nil {
			m.t.Fatal(err)
		}
	}
	return image
}

// publish writes an image to the tenant's registry, as an index if it has several platforms.
func (m *imageModel) publish(name string, image imagemodel.Image) {
	if len(image) == 1 {
		m.pushRecipeImage("default/"+name, m.assemble(imagemodel.Native, image[imagemodel.Native]))
		return
	}
	index := mutate.IndexMediaType(empty.Index, types.DockerManifestList)
	for _, arch := range slices.Sorted(maps.Keys(image)) {
		platform := &v1.Platform{OS: "linux", Architecture: arch}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: m.assemble(arch, image[arch]), Descriptor: v1.Descriptor{Platform: platform}})
	}
	ref, login := m.registryName("default/" + name)
	err := remote.WriteIndex(ref, index, login)
	if err != nil {
		m.t.Fatal(err)
	}
}

// imageArchive returns an input of docker load.
func (m *imageModel) imageArchive(name string, image imagemodel.Image) string {
	var archive bytes.Buffer
	err := tarball.Write(imageRef(m.t, name), m.assemble(imagemodel.Native, image[imagemodel.Native]), &archive)
	if err != nil {
		m.t.Fatal(err)
	}
	return archive.String()
}
