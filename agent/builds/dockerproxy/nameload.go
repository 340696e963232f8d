package dockerproxy

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"sync"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// load reads the names and IDs in an archive as it passes, because the response has only the names. The containerd store
// computes the ID of an archive without an index, so a load has its names to itself.
func (q imageRequest) load(ctx context.Context) {
	var mu sync.Mutex
	candidates := map[string][]string{}
	archive, copied := io.Pipe()
	var parser sync.WaitGroup
	parser.Go(func() {
		// The engine sets no name before it has the whole archive, and does not get it while this waits.
		err := readArchiveNames(archive, func(name, id string) error {
			mu.Lock()
			isNew := candidates[name] == nil
			candidates[name] = append(candidates[name], id)
			mu.Unlock()
			if !isNew {
				return nil
			}
			return q.claimLoaded(ctx, name, id)
		})
		if errors.Is(err, errUnknownArchive) { // it can set any name
			err = q.await(ctx, q.x, &claim{deletes: []string{anyImage}})
		}
		if err == nil {
			_, err = io.Copy(io.Discard, archive)
		}
		_ = archive.CloseWithError(err) // never fails
	})
	q.x.onEnd(func() {
		_ = copied.Close() // never fails
		parser.Wait()
	})
	q.r.Body = readCloser{io.TeeReader(q.r.Body, syncWriter{copied}), q.r.Body}

	q.x.finish = func(ctx context.Context) (err error) {
		mu.Lock()
		defer mu.Unlock()
		for _, name := range tagNames(q.x.progress.loaded...) {
			err = errors.Join(err, q.bindLoaded(ctx, name, candidates[name]))
		}
		return errors.Join(err, q.noteUnnamed(q.x.progress.results...))
	}
}

// claimLoaded shares a name that has the archive's image already. It checks that under the claim, because others may delete the image.
func (q imageRequest) claimLoaded(ctx context.Context, name, id string) error {
	shared := new(exchange)
	if q.try(ctx, shared, &claim{reads: map[string]string{name: id}}) {
		current, _ := q.p.imageID(ctx, name) // without it, the load counts as a change
		if current == id {
			q.x.onEnd(shared.end)
			return nil
		}
	}
	shared.end()
	return q.await(ctx, q.x, exclusive(name))
}

// bindLoaded prefers the name's present image, because only the engine knows which kind of digest its IDs are.
func (q imageRequest) bindLoaded(ctx context.Context, name string, candidates []string) error {
	current, err := q.p.imageID(ctx, name)
	if err != nil {
		return err
	}
	if slices.Contains(candidates, current) {
		candidates = nil
	}
	return q.bindFirst(ctx, []string{name}, origin{}, append(candidates, name)...)
}

type readCloser struct {
	io.Reader
	io.Closer
}

// syncWriter blocks each write until the pipe's reader has processed it.
type syncWriter struct{ *io.PipeWriter }

// Write implements io.Writer.
func (w syncWriter) Write(b []byte) (int, error) {
	n, err := w.PipeWriter.Write(b)
	if err == nil {
		_, err = w.PipeWriter.Write(nil) // returns when the reader reads again
	}
	return n, err
}

// errUnknownArchive is for an archive that is not a tar file, with or without gzip. The engine accepts further compressions.
var errUnknownArchive = errors.New("cannot read the archive")

// readArchiveNames calls found for each name in the archive of `docker save`, with an ID that its image may get.
// It returns only errUnknownArchive and the errors of found, because the engine decides which archives are valid.
func readArchiveNames(from io.Reader, found func(name, id string) error) error {
	buffered := bufio.NewReaderSize(from, 64<<10)
	from = buffered
	magic, _ := buffered.Peek(2) // a shorter archive has no names
	if bytes.Equal(magic, []byte{0x1f, 0x8b}) {
		unzipped, err := gzip.NewReader(buffered)
		if err == nil {
			from = unzipped
		}
	}
	entries := tar.NewReader(from)
	header, _ := entries.Next()
	if header == nil {
		return errUnknownArchive
	}
	for ; header != nil; header, _ = entries.Next() {
		for _, image := range archivedImages(path.Clean(header.Name), io.LimitReader(entries, maxBody)) {
			for _, name := range tagNames(image.names...) {
				err := found(name, image.id)
				if err != nil {
					return err
				}
			}
		}
	}
	return nil
}

type archivedImage struct {
	names []string
	id    string
}

// archivedImages reads a file of an archive. The classic store identifies an image by its configuration, and
// containerd by its manifest.
func archivedImages(file string, content io.Reader) (found []archivedImage) {
	switch file {
	case "manifest.json":
		var manifest []struct {
			Config   string
			RepoTags []string
		}
		_ = json.NewDecoder(content).Decode(&manifest) // the engine reports an invalid file
		for _, m := range manifest {
			hex := strings.TrimPrefix(strings.TrimSuffix(path.Base(m.Config), ".json"), "sha256:")
			found = append(found, archivedImage{m.RepoTags, "sha256:" + hex})
		}
	case ocispec.ImageIndexFile:
		var index ocispec.Index
		_ = json.NewDecoder(content).Decode(&index) // the engine reports an invalid file
		for _, m := range index.Manifests {
			found = append(found, archivedImage{[]string{m.Annotations["io.containerd.image.name"]}, m.Digest.String()})
		}
	}
	return found[:min(len(found), maxImages)]
}
