package instance

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/docker/docker/api/types/container"
)

// Transfers of revision 0 copy files through the engine. They come from a cluster that is
// being upgraded, or run in a program that embeds the agent and so has no Config.Tool.

// archiveTop is the name of a volume's top directory in a backup of its files.
const archiveTop = "."

// archive writes the volume's files as a tar archive.
func (t *transfer) archive(ctx context.Context, w io.Writer) error {
	name := volumeName(t.job.Volume.ID)
	return t.m.engine.withHelper(ctx, t.imageID, []string{name}, func(h *helper) error {
		body, _, err := h.engine.api.CopyFromContainer(ctx, h.name, helperPath(name))
		if err != nil {
			return err
		}
		defer body.Close()
		err = copyArchive(w, bufio.NewReaderSize(body, 256<<10), archiveTop, h.toContainerIDs)
		if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, tar.ErrHeader) {
			// The engine only logs that a file has shrunk, and ends the archive there.
			return fmt.Errorf("%w; if the service changes its files while they are read, give the backup a dump command", err)
		}
		return err
	})
}

// extract writes a backup of files to the volume, with their owners and modes, also those of its top directory.
func (t *transfer) extract(ctx context.Context, r io.Reader) error {
	name := volumeName(t.job.Volume.ID)
	return t.m.engine.withHelper(ctx, t.imageID, []string{name}, func(h *helper) error {
		reader, writer := io.Pipe()
		var wg sync.WaitGroup
		var readErr error
		wg.Go(func() {
			readErr = copyArchive(writer, r, name, func(*tar.Header) {})
			_ = writer.CloseWithError(readErr) // it never fails
		})
		err := h.engine.api.CopyToContainer(ctx, h.name, helperRoot, reader, container.CopyToContainerOptions{})
		if err == nil {
			_, _ = io.Copy(io.Discard, reader) // the engine may answer before the archive's padding; readErr has any error
		}
		_ = reader.Close() // ends the goroutine after a failure
		wg.Wait()
		if err != nil {
			return fmt.Errorf("cannot write the volume's files: %w", err)
		}
		return readErr
	})
}

// copyArchive copies the archive of one directory, and names that directory top.
func copyArchive(w io.Writer, r io.Reader, top string, adjust func(*tar.Header)) error {
	in, out, buffer := tar.NewReader(r), tar.NewWriter(w), make([]byte, 256<<10)
	rebase := func(file string) string {
		_, rest, _ := strings.Cut(file, "/")
		return top + "/" + rest
	}
	for {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			return out.Close()
		}
		if err != nil {
			return fmt.Errorf("cannot read the volume's files: %w", err)
		}
		adjust(header)
		header.Name, header.Format = rebase(header.Name), tar.FormatPAX
		if header.Typeflag == tar.TypeLink {
			header.Linkname = rebase(header.Linkname)
		}
		if err := out.WriteHeader(header); err != nil {
			return err
		}
		if _, err := io.CopyBuffer(out, in, buffer); err != nil {
			return fmt.Errorf("cannot copy a file of the volume: %w", err) // viewers read the error, so it has no name
		}
	}
}
