package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/slipway-ci/slipway/shared/service"
)

// sidecar is a temporary container that works on a service's data. By default, it has no network.
type sidecar struct {
	// what names it in errors, as in "the restore command".
	what string
	cfg  *container.Config
	host *container.HostConfig
	// prepare, if set, is called before the container starts.
	prepare func(ctx context.Context, name string) error
	// guard, if set, is called to start the container.
	guard func(start func() error) error
}

func newSidecar(what, imageID string, argv []string, mounts []mount.Mount) *sidecar {
	return &sidecar{
		what: what,
		cfg: &container.Config{
			Image: imageID, Entrypoint: argv[:1], Cmd: argv[1:], AttachStdin: true, OpenStdin: true, StdinOnce: true,
			Healthcheck: &container.HealthConfig{Test: []string{"NONE"}},
		},
		host: &container.HostConfig{
			NetworkMode: network.NetworkNone, CapDrop: []string{"NET_RAW"}, LogConfig: container.LogConfig{Type: "none"}, Mounts: mounts,
		},
	}
}

// like gives the container the user, variables and limits of an instance.
func (s *sidecar) like(a *service.Assignment, secrets map[string][]byte) *sidecar {
	s.cfg.Env = environment(a, secrets)
	s.cfg.User = a.Config.User
	s.cfg.WorkingDir = a.Config.Workdir
	limits := a.Config.Resources
	s.host.Resources = container.Resources{NanoCPUs: limits.MilliCPU * 1e6, Memory: limits.Memory, MemorySwap: limits.Memory}
	s.host.ShmSize = a.Config.Shm
	if limits.Pids > 0 {
		s.host.PidsLimit = &limits.Pids
	}
	return s
}

// clientMemory is what a database's client gets beside the server's limit. It holds a row several times.
const clientMemory = 512 << 20

func (s *sidecar) addClientMemory() {
	if s.host.Memory > 0 {
		s.host.Memory += clientMemory
		s.host.MemorySwap = s.host.Memory
	}
}

// streams are the standard streams of a process in a container.
type streams struct {
	conn   types.HijackedResponse
	stdout *io.PipeReader
	stderr lastBytes // complete after close
	reader sync.WaitGroup
	forget func() bool
}

func newStreams(ctx context.Context, conn types.HijackedResponse) *streams {
	stdout, w := io.Pipe()
	s := &streams{conn: conn, stdout: stdout}
	s.forget = context.AfterFunc(ctx, s.abort)
	s.reader.Go(func() {
		_, err := stdcopy.StdCopy(w, &s.stderr, conn.Reader)
		_ = w.CloseWithError(err) // it never fails
		conn.Close()              // a process that has exited reads no more
	})
	return s
}

func (s *streams) abort() {
	s.conn.Close()
	_ = s.stdout.Close() // it never fails
}

func (s *streams) close() {
	s.forget()
	s.abort()
	s.reader.Wait()
}

// errNotStarted marks a sidecar whose program could not be run.
var errNotStarted = errors.New("cannot start")

// withSidecar calls use while the container runs, and then removes it.
func (e *engine) withSidecar(ctx context.Context, s *sidecar, use func(name string, p *streams) error) error {
	return e.withScratch(ctx, s.cfg, s.host, func(name string) error {
		if s.prepare != nil {
			if err := s.prepare(ctx, name); err != nil {
				return err
			}
		}
		conn, err := e.api.ContainerAttach(ctx, name, container.AttachOptions{Stream: true, Stdin: true, Stdout: true, Stderr: true})
		if err != nil {
			return err
		}
		p := newStreams(ctx, conn)
		defer p.close()
		start := func() error { return e.api.ContainerStart(context.WithoutCancel(ctx), name, container.StartOptions{}) }
		if s.guard != nil {
			err = s.guard(start)
		} else {
			err = start()
		}
		if err != nil {
			return fmt.Errorf("%w %s: %w", errNotStarted, s.what, err)
		}
		return use(name, p)
	})
}

// runSidecar passes a container all of its input, which may be nil, and waits for it to exit with 0.
func (e *engine) runSidecar(ctx context.Context, s *sidecar, input io.Reader, output io.Writer) error {
	return e.withSidecar(ctx, s, func(name string, p *streams) error { return e.finish(ctx, s, name, p, input, output) })
}

func (e *engine) finish(ctx context.Context, s *sidecar, name string, p *streams, input io.Reader, output io.Writer) error {
	source := &firstError{r: cmp.Or(input, io.MultiReader())}
	var wg sync.WaitGroup
	var inputErr error
	wg.Go(func() {
		_, inputErr = io.Copy(p.conn.Conn, source)
		if source.err != nil {
			p.abort()
		}
		_ = p.conn.CloseWrite() // the command may have exited
	})
	stdout := &firstError{r: p.stdout}
	_, outputErr := io.Copy(output, stdout)
	p.close()
	wg.Wait()
	if source.err != nil {
		return source.err
	}
	if outputErr != nil && stdout.err == nil {
		return outputErr
	}
	exited, failed := e.api.ContainerWait(ctx, name, container.WaitConditionNotRunning)
	select {
	case err := <-failed:
		return fmt.Errorf("the exit code of %s is unknown: %w", s.what, err)
	case exit := <-exited:
		if exit.StatusCode != 0 {
			return fmt.Errorf("%s exited with code %d%s", s.what, exit.StatusCode, &p.stderr)
		}
	}
	if inputErr != nil {
		return fmt.Errorf("%s exited before it had read the backup%s", s.what, &p.stderr)
	}
	if input != nil {
		return nil // the engine resets the connection if a program such as tar leaves padding unread
	}
	return outputErr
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
