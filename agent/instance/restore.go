package instance

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/slipway-ci/slipway/shared/service"
)

// restore fills a new volume from a backup. It never touches a volume that exists.
func (t *transfer) restore(ctx context.Context) error {
	imageID, release, err := t.image(ctx)
	if err != nil {
		return err
	}
	defer release()
	a := t.job.Assignment
	a.Volumes = []service.VolumeMount{t.job.Volume}
	if err := t.m.volumes.createNew(ctx, &a); err != nil {
		return err
	}
	signal(t.m.changed)
	return t.stream.Download(ctx, t.job.Identity, t.job.Stored, func(r io.Reader) error {
		if len(t.job.Method.Restore) == 0 {
			return t.extract(ctx, imageID, r)
		}
		return t.load(ctx, &a, imageID, r)
	})
}

// createNew creates the only volume of an assignment, which must not exist.
func (v *volumes) createNew(ctx context.Context, a *service.Assignment) error {
	if err := v.refresh(ctx); err != nil {
		return err
	}
	if present, _ := v.report(); slices.ContainsFunc(present, func(r service.VolumeReport) bool { return r.ID == a.Volumes[0].ID }) {
		return errors.New("it was interrupted by a restart of the agent")
	}
	return v.ensure(context.WithoutCancel(ctx), a, false) // the engine would complete a canceled request later
}

// extract writes a backup of files to the volume, with their owners and modes, also those of its top directory.
func (t *transfer) extract(ctx context.Context, imageID string, r io.Reader) error {
	name := volumeName(t.job.Volume.ID)
	return t.m.engine.withHelper(ctx, imageID, []string{name}, func(h *helper) error {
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

// load runs the restore command with the dump as its input. The container has the image, user,
// variables and limits of an instance, but only the new volume and no network.
func (t *transfer) load(ctx context.Context, a *service.Assignment, imageID string, dump io.Reader) error {
	e := t.m.engine
	img, err := e.inspectImage(ctx, imageID)
	if err != nil {
		return err
	}
	// This worker never runs. If the agent crashes, the next one finds its record with WantStop and deletes it.
	w := newWorker(t.m, record{Assignment: *a}, false)
	mounts, err := w.arrangeVolumes(ctx, a, img)
	t.m.store.remove(a.ID)
	if err != nil {
		return err
	}
	argv := t.job.Method.Restore
	if t.job.Method.AppendImageCommand && img.Config != nil {
		argv = slices.Concat(argv, img.Config.Entrypoint, img.Config.Cmd)
	}
	cfg := &container.Config{
		Image: imageID, Entrypoint: argv[:1], Cmd: argv[1:], Env: environment(a, t.job.Credentials.Secrets), User: a.Config.User,
		WorkingDir: a.Config.Workdir, AttachStdin: true, OpenStdin: true, StdinOnce: true,
	}
	limits := a.Config.Resources
	host := &container.HostConfig{
		NetworkMode: network.NetworkNone, CapDrop: []string{"NET_RAW"}, LogConfig: container.LogConfig{Type: "none"},
		Resources: container.Resources{NanoCPUs: limits.MilliCPU * 1e6, Memory: limits.Memory, MemorySwap: limits.Memory},
		Mounts:    mounts, ShmSize: a.Config.Shm,
	}
	if limits.Pids > 0 {
		host.PidsLimit = &limits.Pids
	}
	return e.withScratch(ctx, cfg, host, func(name string) error { return e.feed(ctx, name, dump) })
}

// feed starts a container, passes it all of its input and waits for it to exit with 0.
func (e *engine) feed(ctx context.Context, name string, input io.Reader) error {
	conn, err := e.api.ContainerAttach(ctx, name, container.AttachOptions{Stream: true, Stdin: true, Stdout: true, Stderr: true})
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, conn.Close)()
	if err := e.api.ContainerStart(ctx, name, container.StartOptions{}); err != nil {
		return fmt.Errorf("cannot start the restore command: %w", err)
	}
	var wg sync.WaitGroup
	var stderr lastBytes
	wg.Go(func() {
		_, _ = stdcopy.StdCopy(io.Discard, &stderr, conn.Reader) // the exit code decides
		conn.Close()                                             // a command that has exited reads no more
	})
	source := &firstError{r: input}
	_, inputErr := io.Copy(conn.Conn, source)
	if source.err != nil {
		conn.Close()
		wg.Wait()
		return source.err
	}
	_ = conn.CloseWrite() // the command may have exited
	wg.Wait()
	exited, failed := e.api.ContainerWait(ctx, name, container.WaitConditionNotRunning)
	select {
	case err := <-failed:
		return fmt.Errorf("the exit code of the restore command is unknown: %w", err)
	case exit := <-exited:
		if exit.StatusCode != 0 {
			return fmt.Errorf("the restore command exited with code %d%s", exit.StatusCode, &stderr)
		}
	}
	if inputErr != nil {
		return fmt.Errorf("the restore command exited before it had read the backup%s", &stderr)
	}
	return nil
}

// firstError distinguishes a failure of a copy's source from one of its destination.
type firstError struct {
	r   io.Reader
	err error
}

func (f *firstError) Read(p []byte) (int, error) {
	n, err := f.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		f.err = err
	}
	return n, err
}
