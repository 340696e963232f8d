package stepinit

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// start runs the command and returns its outputs.
func (k *runner) start(spec Spec) (*outputs, error) {
	var err error
	if spec.Env, err = AddEnv(spec.Env, spec.EnvFile); err != nil {
		return nil, err
	}
	spec.Env = withTools(k.after.take(spec.Env))
	null, err := os.Open(os.DevNull)
	if err != nil {
		return nil, err
	}
	out, err := newOutputs()
	if err != nil {
		return nil, err
	}
	var warnings string
	spec.Env, warnings = withToolCaches(spec)
	fmt.Fprint(out.write[1], warnings)
	path, spec, err := k.prepareCommand(spec)
	if err != nil {
		return nil, err
	}
	k.after.spec = spec
	sys := &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	leave, err := enterCgroups(spec, sys)
	if err != nil {
		return nil, err
	}
	k.main, err = syscall.ForkExec(path, spec.Argv, &syscall.ProcAttr{
		Dir: spec.Dir, Env: spec.Env, Sys: sys,
		Files: []uintptr{null.Fd(), out.write[0].Fd(), out.write[1].Fd()},
	})
	return out, errors.Join(err, leave(), null.Close())
}

// lookPath resolves the command with the step's PATH and working directory.
func lookPath(spec Spec) (string, error) {
	if len(spec.Argv) == 0 {
		return "", errors.New("no command")
	}
	name := spec.Argv[0]
	if strings.Contains(name, "/") {
		return name, nil
	}
	path := ""
	for _, kv := range spec.Env {
		if v, ok := strings.CutPrefix(kv, "PATH="); ok {
			path = v
		}
	}
	for _, dir := range filepath.SplitList(path) {
		file := filepath.Join(dir, name)
		if !filepath.IsAbs(file) {
			file = filepath.Join(spec.Dir, file)
		}
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return file, nil
		}
	}
	return "", fmt.Errorf("not found in PATH %q: %w", path, fs.ErrNotExist)
}

// startFailure is the record of a command that could not be started, with the
// code a shell would give.
func startFailure(spec Spec, err error) Exit {
	code := 126
	if errors.Is(err, fs.ErrNotExist) {
		code = 127
	}
	name := ""
	if len(spec.Argv) > 0 {
		name = spec.Argv[0]
	}
	if _, dirErr := os.Stat(spec.Dir); dirErr != nil {
		err = fmt.Errorf("the working directory: %w", dirErr)
	}
	return Exit{Code: code, Fenced: errors.Is(err, errLeaseExpired), Error: fmt.Sprintf("cannot start %q: %v", name, err), At: time.Now()}
}

// enterCgroups makes this thread's next fork start in the step's cgroups. Cgroup v2 has a clone
// flag for that. In v1 a child inherits the cgroups of the forking thread, so the thread joins them
// until leave is called.
func enterCgroups(spec Spec, sys *syscall.SysProcAttr) (leave func() error, err error) {
	if len(spec.Cgroups) == 0 {
		return func() error { return nil }, nil
	}
	if spec.Unified {
		fd, err := unix.Open(spec.Cgroups[0], unix.O_DIRECTORY|unix.O_PATH|unix.O_CLOEXEC, 0)
		if err != nil {
			return nil, fmt.Errorf("cannot open the control group %s: %w", spec.Cgroups[0], err)
		}
		sys.UseCgroupFD, sys.CgroupFD = true, fd
		return func() error { return unix.Close(fd) }, nil
	}
	move := func(where func(string) string) error {
		var errs []error
		for _, dir := range spec.Cgroups {
			file := filepath.Join(where(dir), "tasks")
			if err := os.WriteFile(file, []byte(strconv.Itoa(unix.Gettid())), 0); err != nil {
				errs = append(errs, fmt.Errorf("cannot enter the control group: %w", err))
			}
		}
		return errors.Join(errs...)
	}
	leave = func() error { return move(filepath.Dir) }
	if err := move(func(dir string) string { return dir }); err != nil {
		return nil, errors.Join(err, leave())
	}
	return leave, nil
}

// oomKills counts the processes that the memory limit of the step killed.
func oomKills(spec Spec) int {
	kills := 0
	for _, dir := range spec.Cgroups {
		for _, name := range []string{"memory.events", "memory.oom_control"} {
			b, err := os.ReadFile(filepath.Join(dir, name))
			if err != nil {
				continue // another controller, or the other version
			}
			for line := range bytes.Lines(b) {
				if n, ok := bytes.CutPrefix(bytes.TrimSpace(line), []byte("oom_kill ")); ok {
					count, err := strconv.Atoi(string(n))
					if err == nil {
						kills += count
					}
				}
			}
		}
	}
	return kills
}
