package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// part is one process of the demo's fleet, that can be killed and started again.
type part struct {
	name string
	args []string // of this program, or a whole command line
	env  []string
	json bool // it tells in one line of JSON when it is ready
	cmd  *exec.Cmd
	out  *os.File
	log  string
}

// start begins the process; told waits for what it says when it is ready.
func (p *part) start() error {
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	p.cmd = exec.Command(p.args[0], p.args[1:]...) // not bound to a context: it is ended by a signal
	p.cmd.Env, p.cmd.Stderr = p.env, log
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	if p.out != nil {
		p.out.Close()
		p.out = nil
	}
	if p.json {
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		defer w.Close()
		p.out, p.cmd.Stdout = r, w
	} else {
		p.cmd.Stdout = log
	}
	if err := p.cmd.Start(); err != nil {
		return fmt.Errorf("cannot start %s: %w", p.name, err)
	}
	return nil
}

// told returns the line with which the process says that it is ready.
func (p *part) told(ctx context.Context) ([]byte, error) {
	line, err := firstLine(ctx, p.out)
	if err != nil {
		text, _ := os.ReadFile(p.log)
		return nil, fmt.Errorf("%s did not start: %w\n%s", p.name, err, lastLines(string(text), 20))
	}
	return line, nil
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// kill ends the process as a crash does.
func (p *part) kill() error {
	err := p.cmd.Process.Signal(syscall.SIGKILL)
	_ = p.cmd.Wait() // it says that it was killed
	p.cmd = nil
	return err
}

// end asks the process to stop, and makes it after a while.
func (p *part) end() error {
	if p.out != nil {
		defer p.out.Close()
	}
	if p.cmd == nil {
		return nil
	}
	_ = p.cmd.Process.Signal(syscall.SIGTERM) // one that has ended by itself says so to Wait
	late := time.AfterFunc(40*time.Second, func() { _ = p.cmd.Process.Kill() })
	defer late.Stop()
	if err := p.cmd.Wait(); err != nil {
		return fmt.Errorf("%s did not exit cleanly: %w", p.name, err)
	}
	return nil
}

// engine is the command line of a Docker engine of the demo's own, which restarts
// without its containers: to kill the host's would be a bad joke.
func engine(dir string) []string {
	return []string{
		"dockerd", "--live-restore", "--data-root", dir + "/data", "--exec-root", dir + "/exec",
		"--pidfile", dir + "/pid", "--host", engineHost(dir),
	}
}

func engineHost(dir string) string { return "unix://" + dir + "/d.sock" }

// startEngine starts the engine and waits until it answers.
func (d *chaosDemo) startEngine(ctx context.Context) error {
	// A killed engine's containerd may stay a zombie for a while, which the next
	// engine takes for a living one.
	for _, name := range []string{"containerd.pid", "containerd.sock"} {
		_ = os.Remove(filepath.Join(d.dir, "e", "exec", "containerd", name))
	}
	if err := d.engine.start(); err != nil {
		return err
	}
	return d.until(ctx, "the Docker engine to answer", func() (bool, error) {
		return dockerAnswersAt(ctx, strings.TrimPrefix(engineHost(filepath.Join(d.dir, "e")), "unix://")), nil
	})
}

// killContainers ends the running containers, which live-restore would keep after the engine has stopped.
// Stopped containers are deleted with the engine's directory.
func (d *chaosDemo) killContainers() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	docker := func(args ...string) ([]byte, error) {
		cmd := exec.CommandContext(ctx, "docker", args...)
		cmd.Env = d.env
		return cmd.Output()
	}
	for {
		out, err := docker("ps", "--quiet")
		if err != nil {
			return fmt.Errorf("cannot stop the containers of the demo's Docker engine: %w", cmp.Or(ctx.Err(), err))
		}
		ids := strings.Fields(string(out))
		if len(ids) == 0 {
			return nil
		}
		_, _ = docker(append([]string{"kill"}, ids...)...) // fails for a container that has just exited; the next list decides
	}
}

// endEngine stops the engine and its containers, and unmounts what the engine has mounted.
func (d *chaosDemo) endEngine() error {
	if d.engine == nil || d.engine.cmd == nil {
		return nil
	}
	errs := []error{d.killContainers(), d.engine.end()}
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return errors.Join(append(errs, err)...)
	}
	var points []string
	for line := range strings.Lines(string(mounts)) {
		if f := strings.Fields(line); len(f) > 1 && strings.HasPrefix(f[1], d.dir+"/") {
			points = append(points, f[1])
		}
	}
	slices.Sort(points)
	for _, p := range slices.Backward(points) {
		errs = append(errs, unix.Unmount(p, unix.MNT_DETACH))
	}
	return errors.Join(errs...)
}

// loopbackUp brings up the loopback of a network namespace that is new.
func loopbackUp() error {
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("cannot bring up loopback: %w", err)
	}
	defer unix.Close(s)
	req, err := unix.NewIfreq("lo")
	if err != nil {
		return fmt.Errorf("cannot bring up loopback: %w", err)
	}
	if err := unix.IoctlIfreq(s, unix.SIOCGIFFLAGS, req); err != nil {
		return fmt.Errorf("cannot bring up loopback: %w", err)
	}
	req.SetUint16(req.Uint16() | unix.IFF_UP)
	if err := unix.IoctlIfreq(s, unix.SIOCSIFFLAGS, req); err != nil {
		return fmt.Errorf("cannot bring up loopback: %w", err)
	}
	return nil
}
