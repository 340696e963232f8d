package actionsrunner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// stopSequence is how GitHub's runner stops a step: each signal, and how long it then waits.
var stopSequence = []struct {
	signal syscall.Signal
	wait   time.Duration
}{{syscall.SIGINT, 7500 * time.Millisecond}, {syscall.SIGTERM, 2500 * time.Millisecond}, {syscall.SIGKILL, 10 * time.Second}}

// supervise runs wait, and stops its process with signal if ctx ends first.
func supervise(ctx context.Context, wait func() error, signal func(syscall.Signal)) error {
	done := make(chan struct{})
	var g errgroup.Group
	g.Go(func() error {
		defer close(done)
		return wait()
	})
	select {
	case <-done:
		return g.Wait()
	case <-ctx.Done():
	}
	for _, stop := range stopSequence {
		signal(stop.signal)
		select {
		case <-done:
			signal(syscall.SIGKILL) // a shell's background commands ignore SIGINT
			return ctx.Err()
		case <-time.After(stop.wait):
		}
	}
	return ctx.Err()
}

// local runs processes in the step's own container.
type local struct {
	env map[string]string
	// node is the path of the image's Node.js, or "".
	node string
}

// lookPath returns the path of a program on a search path, or "". Relative entries start at dir.
func lookPath(program, searchPath, dir string) string {
	for _, entry := range filepath.SplitList(searchPath) {
		if !filepath.IsAbs(entry) {
			entry = filepath.Join(dir, entry)
		}
		if found, err := exec.LookPath(filepath.Join(entry, program)); err == nil {
			return found
		}
	}
	return ""
}

// find returns the path of one of the image's programs, or "".
func (l *local) find(program string) string { return lookPath(program, l.searchPath(), "/") }

func (l *local) searchPath() string { return l.env["PATH"] }

var errNoNode = errors.New("the runner's image has no node on its PATH, which JavaScript actions need")

func (l *local) run(ctx context.Context, p process, out *output) error {
	env := exemptEndpoint(merged(l.env, p.env))
	cmd := &exec.Cmd{Path: p.argv[0], Args: p.argv, Dir: p.dir, Env: environ(env), SysProcAttr: &syscall.SysProcAttr{Setpgid: true}}
	switch {
	case cmd.Path == nodeCommand && l.node == "":
		return errNoNode
	case cmd.Path == nodeCommand:
		cmd.Path = l.node
		cmd.Args[0] = l.node
	case !strings.Contains(cmd.Path, "/"):
		cmd.Path = cmp.Or(lookPath(cmd.Path, env["PATH"], p.dir), l.find(cmd.Path)) // a step's own PATH may lack the shell
	}
	if cmd.Path == "" {
		return fmt.Errorf("cannot find %s on the job's PATH", p.argv[0])
	}
	if _, err := os.Stat(p.dir); err != nil {
		return fmt.Errorf("cannot use the working directory: %w", err)
	}
	stdout, err := out.stdout.openPipe()
	if err != nil {
		return err
	}
	defer stdout.Close()
	stderr, err := out.stderr.openPipe()
	if err != nil {
		return err
	}
	defer stderr.Close()
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	err = supervise(ctx, cmd.Wait, func(s syscall.Signal) { _ = syscall.Kill(-cmd.Process.Pid, s) })
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		if status, _ := exit.Sys().(syscall.WaitStatus); status.Signaled() {
			return fmt.Errorf("the process ended with signal %d (%v)", status.Signal(), status.Signal())
		}
		return exitError(exit.ExitCode())
	}
	return err
}

// newLocal describes the container in which the runner was started with environ.
func newLocal(environ []string) *local {
	l := &local{env: parseEnviron(environ)}
	l.env["LANG"] = cmp.Or(l.env["LANG"], "C.UTF-8")
	l.node = l.find("node")
	return l
}

func parseEnviron(variables []string) map[string]string {
	env := map[string]string{}
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		env[name] = value
	}
	return env
}
