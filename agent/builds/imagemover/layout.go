package imagemover

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"path"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// maxManifest is the registry's limit for a manifest or an index, in bytes.
const maxManifest = 4 << 20

// complete loads the manifests that the engine lacks of an image from a repository of the cluster's registry.
// The image must have the name already.
func (e engine) complete(ctx context.Context, image engineapi.Image, name string, from Registry, repository string) error {
	archive, w := io.Pipe()
	l := &layout{from: from, repository: repository, to: tar.NewWriter(w), skipped: map[digest.Digest]bool{}}
	for _, m := range image.Manifests {
		l.skipped[digest.Digest(m.ID)] = m.Available
	}
	var writer errgroup.Group
	writer.Go(func() error {
		err := l.write(ctx, digest.Digest(image.ID), name)
		_ = w.CloseWithError(err) // never fails
		return err
	})
	err := e.load(ctx, archive)
	_ = archive.Close() // never fails
	failure := writer.Wait()
	if failure != nil && !errors.Is(failure, io.ErrClosedPipe) {
		return failure
	}
	return err
}

// layout writes an image of a registry as an OCI archive.
type layout struct {
	from       Registry
	repository string
	to         *tar.Writer
	// skipped has what the engine or the archive has already.
	skipped map[digest.Digest]bool
}

func (l *layout) write(ctx context.Context, root digest.Digest, name string) error {
	top, err := l.addManifest(ctx, root)
	if err != nil {
		return err
	}
	top.Annotations = map[string]string{"io.containerd.image.name": runimage.FullName(name)}
	index := ocispec.Index{Manifests: []ocispec.Descriptor{top}}
	index.SchemaVersion = 2
	return errors.Join(
		l.addJSON(ocispec.ImageLayoutFile, ocispec.ImageLayout{Version: ocispec.ImageLayoutVersion}),
		l.addJSON(ocispec.ImageIndexFile, index),
		l.to.Close())
}

// addManifest adds a manifest or an index with all that it refers to.
func (l *layout) addManifest(ctx context.Context, id digest.Digest) (ocispec.Descriptor, error) {
	l.skipped[id] = true
	body, mediaType, err := l.from.Open(ctx, l.repository+"/manifests/"+id.String())
	if err != nil {
		return ocispec.Descriptor{}, err
	}
	data, err := io.ReadAll(io.LimitReader(body, maxManifest))
	var parts struct {
		Config            ocispec.Descriptor
		Layers, Manifests []ocispec.Descriptor
	}
	err = errors.Join(err, body.Close(), json.Unmarshal(data, &parts))
	if err == nil {
		err = l.add(blobPath(id), int64(len(data)), bytes.NewReader(data))
	}
	for _, child := range parts.Manifests {
		if err == nil && !l.skipped[child.Digest] {
			_, err = l.addManifest(ctx, child.Digest)
		}
	}
	for _, blob := range append(parts.Layers, parts.Config) {
		if err == nil && blob.Digest != "" && !l.skipped[blob.Digest] {
			err = l.addBlob(ctx, blob)
		}
	}
	return ocispec.Descriptor{MediaType: mediaType, Digest: id, Size: int64(len(data))}, err
}

func (l *layout) addBlob(ctx context.Context, blob ocispec.Descriptor) error {
	l.skipped[blob.Digest] = true
	body, _, err := l.from.Open(ctx, l.repository+"/blobs/"+blob.Digest.String())
	if err != nil {
		return err
	}
	defer body.Close()
	return l.add(blobPath(blob.Digest), blob.Size, body)
}

// blobPath takes a digest that the registry has accepted.
func blobPath(id digest.Digest) string {
	return path.Join(ocispec.ImageBlobsDir, id.Algorithm().String(), id.Encoded())
}

func (l *layout) addJSON(name string, value any) error {
	data, _ := json.Marshal(value) // plain data
	return l.add(name, int64(len(data)), bytes.NewReader(data))
}

func (l *layout) add(name string, size int64, content io.Reader) error {
	err := l.to.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o444})
	if err != nil {
		return err
	}
	_, err = io.CopyN(l.to, content, size)
	return err
}
