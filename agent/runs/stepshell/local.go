package stepshell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// hangUpGrace is the time between SIGHUP and SIGKILL.
	hangUpGrace = 2 * time.Second
	// maxBuffered bounds what a pipe or a terminal holds.
	maxBuffered = 1 << 20
)

var errNoShell = errors.New("the image has neither bash nor sh; name one of its programs after --, " +
	"or give the step an image with a shell, such as a :debug variant")

// Local runs commands as children of this process.
type Local struct {
	Env []string
	Dir string
	// Find returns the path of a program on the PATH of l, or "".
	Find func(name string, l Local) string
	// Spawn starts a process. wait returns when that has ended.
	Spawn func(path string, argv []string, attr *syscall.ProcAttr) (pid int, wait func() syscall.WaitStatus, err error)
}

// Environ returns the variables of the command in a step that has env.
func (c Command) Environ(env []string) []string {
	hasType := slices.ContainsFunc(env, func(entry string) bool { return strings.HasPrefix(entry, "TERM=") })
	if c.Terminal == nil || hasType {
		return env
	}
	return append(slices.Clip(env), "TERM=xterm")
}

// FollowResizes calls apply for each new size of the terminal until ctx ends.
func (c Command) FollowResizes(ctx context.Context, apply func(Size)) {
	for {
		select {
		case size := <-c.Resizes:
			apply(size)
		case <-ctx.Done():
			return
		}
	}
}

func (l Local) resolve(argv []string) (path string, _ []string, _ error) {
	if len(argv) == 0 {
		for _, shell := range []string{l.Find("bash", l), l.Find("sh", l), "/bin/sh"} {
			_, err := os.Stat(shell)
			if err == nil {
				return shell, []string{shell}, nil
			}
		}
		return "", nil, errNoShell
	}
	path = argv[0]
	if !strings.Contains(path, "/") {
		path = l.Find(path, l)
	}
	if path == "" {
		return "", nil, fmt.Errorf("cannot find %q on the step's PATH: %w", argv[0], fs.ErrNotExist)
	}
	return path, argv, nil
}

// Run is Server.Run. Processes that the command leaves behind continue until the step ends.
func (l Local) Run(ctx context.Context, c Command) (int, error) {
	_, wait, err := l.start(ctx, c)
	if err != nil {
		return 0, err
	}
	return wait(), nil
}

// start starts a command. The caller must call exitCode, which copies its input and output until it exits.
func (l Local) start(ctx context.Context, c Command) (pid int, exitCode func() int, _ error) {
	path, argv, err := l.resolve(c.Argv)
	if err != nil {
		return 0, nil, err
	}
	files, err := openStreams(c)
	if err != nil {
		return 0, nil, fmt.Errorf("cannot create the command's input and output: %w", err)
	}
	attr := &syscall.ProcAttr{Env: c.Environ(l.Env), Dir: l.Dir, Sys: &syscall.SysProcAttr{Setsid: true, Setctty: c.Terminal != nil}}
	_, err = os.Stat(l.Dir)
	if err != nil {
		fmt.Fprintf(c.Err, "slipway: starting in / instead of the working directory: %v\r\n", err)
		attr.Dir = "/"
	}
	for _, f := range files.child {
		attr.Files = append(attr.Files, f.Fd())
	}
	pid, wait, err := l.Spawn(path, argv, attr)
	closeAll(files.child[:])
	if err != nil {
		closeAll(files.parent[:])
		return 0, nil, fmt.Errorf("cannot start %q: %w", argv[0], err)
	}
	return pid, func() int {
		running, exited := context.WithCancel(context.WithoutCancel(ctx))
		defer context.AfterFunc(ctx, func() { hangUp(running, pid) })()
		finish := files.connect(running, c)
		status := wait()
		exited()
		finish()
		if status.Signaled() {
			return 128 + int(status.Signal())
		}
		return status.ExitStatus()
	}, nil
}

func hangUp(running context.Context, group int) {
	if running.Err() != nil {
		return
	}
	_ = syscall.Kill(-group, syscall.SIGHUP) // it may have exited
	select {
	case <-running.Done():
	case <-time.After(hangUpGrace):
		_ = syscall.Kill(-group, syscall.SIGKILL)
	}
}

// connect copies a command's input and output. Call finish after its exit, to receive the rest of the output.
func (s *streams) connect(running context.Context, c Command) (finish func()) {
	// The background tasks end with the connection, or with the last process that has the streams.
	var background, outputs sync.WaitGroup
	input := s.parent[0]
	background.Go(func() {
		if c.In != nil {
			_, _ = io.Copy(struct{ io.Writer }{input}, c.In) // the command need not read it
		}
		if c.Terminal == nil {
			_ = input.Close()
		}
	})
	if c.Terminal != nil {
		background.Go(func() { c.FollowResizes(running, func(size Size) { setSize(input, size) }) })
	}
	sinks := map[*os.File]io.Writer{s.parent[1]: c.Out, s.parent[2]: c.Err}
	delete(sinks, nil)
	for from, to := range sinks {
		outputs.Go(func() { _, _ = io.Copy(to, from) }) // it ends with the stream or the deadline
	}
	return func() {
		for from := range sinks {
			_ = from.SetReadDeadline(time.Now())
		}
		outputs.Wait()
		for from, to := range sinks {
			_ = from.SetReadDeadline(time.Time{})
			_, _ = io.CopyN(to, buffered{from}, maxBuffered)
			background.Go(func() {
				_, _ = io.Copy(io.Discard, from) // a server that the command has started must not get SIGPIPE
				_ = from.Close()
			})
		}
		_ = input.Close()
	}
}

// SpawnChild is Local.Spawn for a process that waits for each of its children separately.
func SpawnChild(path string, argv []string, attr *syscall.ProcAttr) (int, func() syscall.WaitStatus, error) {
	pid, err := syscall.ForkExec(path, argv, attr)
	return pid, func() (status syscall.WaitStatus) {
		for {
			_, err := syscall.Wait4(pid, &status, 0, nil)
			if !errors.Is(err, syscall.EINTR) {
				return status
			}
		}
	}, err
}
