package engines

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// ownProcesses is how many processes an engine without containers has: init, dockerd and containerd.
const ownProcesses = 3

// stopGrace is how long dockerd may take to shut down.
const stopGrace = 10 * time.Second

// daemon is pid 1 of an engine. When it ends, the kernel kills everything in the engine.
type daemon struct {
	process *os.Process
	release io.WriteCloser
	exited  chan struct{}
}

// startDaemon creates the namespaces. Their first process has the keeper's command line, and waits for proceed.
func startDaemon(tasks *lifecycle.Tasks, root int, p paths, socket *os.File, log io.Writer) (*daemon, error) {
	binary, err := openOwnBinary(p)
	if err != nil {
		return nil, fmt.Errorf("cannot prepare the engine's init: %w", err)
	}
	defer binary.Close()
	// Compose files for search engines set `memlock: -1`, and nothing in a user namespace can raise a
	// hard limit. The control group still counts locked memory.
	_ = unix.Setrlimit(unix.RLIMIT_MEMLOCK, &unix.Rlimit{Cur: 8 << 20, Max: unix.RLIM_INFINITY})
	ids := []syscall.SysProcIDMap{{ContainerID: 0, HostID: root, Size: idsInSlot}}
	cmd := &exec.Cmd{
		Path: "/proc/self/fd/3", Args: os.Args, Dir: "/",
		Env:    []string{"GOMAXPROCS=2", "GOMEMLIMIT=64MiB"}, // its threads and memory count toward the engine's limits
		Stdout: socket, Stderr: log, ExtraFiles: []*os.File{binary},
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  unix.CLONE_NEWUSER | unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS,
		UidMappings: ids, GidMappings: ids, GidMappingsEnableSetgroups: true,
		Credential: &syscall.Credential{}, Setsid: true, Pdeathsig: syscall.SIGKILL,
	}
	release, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	d, started := &daemon{release: release, exited: make(chan struct{})}, make(chan error, 1)
	running := tasks.Go("engine", func(context.Context) {
		defer close(d.exited)
		runtime.LockOSThread() // Pdeathsig follows the thread
		defer runtime.UnlockOSThread()
		if err := withOwnKeyring(); err != nil {
			started <- err
			return
		}
		err := asOwner(root, cmd.Start)
		if started <- err; err == nil {
			_ = cmd.Wait() // the log has the cause
		}
	})
	if !running {
		return nil, errStopping
	}
	if err := <-started; err != nil {
		return nil, fmt.Errorf("cannot create the namespaces: %w", err)
	}
	d.process = cmd.Process
	return d, nil
}

// openOwnBinary opens the running binary, or a copy unless the engine's users can execute it and cannot change it.
func openOwnBinary(p paths) (*os.File, error) {
	binary, err := os.Open("/proc/self/exe")
	if err != nil {
		return nil, err
	}
	info, err := binary.Stat()
	if err == nil && info.Mode()&0o007 == 0o005 {
		return binary, nil
	}
	defer binary.Close()
	path := filepath.Join(p.Dir, "init")
	err = atomicfile.WriteFunc(path, 0o755, func(w io.Writer) error {
		_, err := io.Copy(w, binary)
		return err
	})
	if err != nil {
		return nil, err
	}
	defer os.Remove(path)
	return os.Open(path)
}

// asOwner calls create with uid as the effective user of the calling thread, which must be locked and keeps its
// capabilities. The owner of a user namespace has every capability in it. If that were root, the iptables or tc
// of a job that shares the engine's network would change that network for the following jobs.
func asOwner(uid int, create func() error) error {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var capabilities [2]unix.CapUserData
	err := unix.Capget(&header, &capabilities[0])
	if err != nil {
		return err
	}
	become := func(uid int) error {
		const unchanged = ^uintptr(0)
		_, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, unchanged, uintptr(uid), unchanged) // unix.Setresuid changes all threads
		if errno != 0 {
			return errno
		}
		return unix.Capset(&header, &capabilities[0])
	}
	err = become(uid)
	if err == nil {
		err = create()
	}
	// The change of user has restricted the keeper's files in /proc, through which an anchor gets the network.
	return errors.Join(err, become(0), unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0))
}

// withOwnKeyring keeps the agent's session keyring from the children of the calling thread.
func withOwnKeyring() error {
	_, err := unix.KeyctlInt(unix.KEYCTL_JOIN_SESSION_KEYRING, 0, 0, 0, 0)
	if err != nil && !errors.Is(err, unix.ENOSYS) {
		return fmt.Errorf("cannot create a session keyring: %w", err)
	}
	return nil
}

func (d *daemon) proceed(cfg initConfig) error {
	err := json.NewEncoder(d.release).Encode(launchConfig{Init: &cfg})
	return errors.Join(err, d.release.Close())
}

// namespace opens one of the engine's namespaces. Call it before proceed: after that, the
// engine can move its pid 1 elsewhere.
func (d *daemon) namespace(kind string) (*os.File, error) { return namespaceOf(d.process.Pid, kind) }

func namespaceOf(pid int, kind string) (*os.File, error) {
	return os.Open(fmt.Sprintf("/proc/%d/ns/%s", pid, kind))
}

// stop ends the engine and waits for it. Thaw resumes its frozen processes, so that they can exit.
func (d *daemon) stop(thaw func()) {
	_ = d.release.Close()
	_ = d.process.Signal(syscall.SIGTERM) // it may have exited
	for wait := stopGrace; ; wait = time.Second {
		thaw()
		select {
		case <-d.exited:
			return
		case <-time.After(wait):
			_ = d.process.Kill()
		}
	}
}

// maxLog bounds an engine's log, in bytes. The log restarts when it is full.
const maxLog = 4 << 20

type boundedLog struct{ file *os.File }

func (b boundedLog) Write(p []byte) (int, error) {
	if info, err := b.file.Stat(); err == nil && info.Size() > maxLog {
		_ = b.file.Truncate(0)
	}
	_, _ = b.file.Write(p) // a full disk must not stop the engine
	return len(p), nil
}
