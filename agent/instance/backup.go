package instance

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"
)

// archiveTop is the name of a volume's top directory in a backup of its files.
const archiveTop = "."

func (t *transfer) backUp(ctx context.Context) error {
	read := t.dump
	if len(t.job.Method.Dump) == 0 {
		read = t.archive
	}
	return t.stream.Upload(ctx, t.job.Recipient, func(w io.Writer) error { return read(ctx, w) })
}

// dump runs the dump command in the instance.
func (t *transfer) dump(ctx context.Context, w io.Writer) error {
	e := t.m.engine
	p, err := e.exec(ctx, t.job.Assignment.ID, container.ExecOptions{Cmd: t.job.Method.Dump})
	if err != nil {
		return fmt.Errorf("cannot start the dump command: %w", err)
	}
	defer p.Close()
	defer context.AfterFunc(ctx, p.Close)()
	// The engine reports a missing program on standard output.
	stdout, stderr := &lastBytes{}, &lastBytes{}
	if _, err := stdcopy.StdCopy(io.MultiWriter(w, stdout), stderr, p.Reader); err != nil {
		return fmt.Errorf("cannot read the dump: %w", err)
	}
	code, err := e.exitCode(ctx, p.id)
	switch {
	case err != nil:
		return fmt.Errorf("the exit code of the dump command is unknown: %w", err)
	case code != 0 && strings.HasPrefix(string(stdout.data), "OCI runtime exec failed"):
		return fmt.Errorf("cannot start the dump command%s", stdout)
	case code != 0:
		return fmt.Errorf("the dump command exited with code %d%s", code, stderr)
	}
	return nil
}

// lastBytes keeps the end of a command's output for an error message.
type lastBytes struct {
	data []byte
	cut  bool
}

func (l *lastBytes) Write(p []byte) (int, error) {
	const size = 1 << 10
	l.cut = l.cut || len(l.data)+len(p) > size
	l.data = append(l.data, p[max(len(p)-size, 0):]...)
	l.data = l.data[:copy(l.data, l.data[max(len(l.data)-size, 0):])]
	return len(p), nil
}

// String returns the complete lines after a colon. A cut line could hold the end of a secret, which no masker finds.
func (l *lastBytes) String() string {
	text := string(l.data)
	if l.cut {
		_, text, _ = strings.Cut(text, "\n")
	}
	if text = strings.TrimSpace(text); text == "" {
		return ""
	}
	return ": " + text
}

// image returns the service's image. It stays on the host until release is called.
func (t *transfer) image(ctx context.Context) (id string, release func(), err error) {
	a := &t.job.Assignment
	for _, w := range t.m.all() {
		if rec := w.snapshot(); w.key == a.Key && rec.ImageID != "" && rec.Status.Digest == a.Image && running(rec.Status.State) {
			return rec.ImageID, func() {}, nil
		}
	}
	image, err := t.m.pull(ctx, a, t.job.Credentials.Registries)
	return image.ID, image.Release, err
}

// archive writes the volume's files as a tar archive.
func (t *transfer) archive(ctx context.Context, w io.Writer) error {
	imageID, release, err := t.image(ctx)
	if err != nil {
		return err
	}
	defer release()
	// The engine would create a missing volume, and the backup would be empty.
	a := t.job.Assignment
	a.Volumes = append(a.Volumes[:0:0], t.job.Volume)
	if err := t.m.volumes.ensure(ctx, &a, true); err != nil {
		return err
	}
	name := volumeName(t.job.Volume.ID)
	return t.m.engine.withHelper(ctx, imageID, []string{name}, func(h *helper) error {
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
