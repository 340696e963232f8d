package engines

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/lifecycle"
)

// enterScript is the first program in an engine's namespaces. It waits until the keeper has
// moved it into its control group, and then leaves the host's file systems.
const enterScript = `set -e
read -r ready
mount -n --rbind ` + rootDir + ` ` + rootDir + `
cd ` + rootDir + `
mount -n -t proc proc proc
mount -n -t sysfs sysfs sys
mount -n -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
for dir in run/docker run/containerd run/runc; do mkdir $dir; mount -n -t tmpfs -o mode=711 state $dir; done
pivot_root . .host
cd /
umount -n -l /.host
rmdir /.host
mount -n --make-rshared /
exec unshare --cgroup sh -c "$1" slipway-engine </dev/null
`

// initScript is pid 1 of an engine. It mounts the delegated control groups, and runs dockerd
// on the socket in descriptor 3.
const initScript = `set -e
echo engine >/proc/sys/kernel/hostname || true
cd /sys/fs/cgroup
if grep -q :memory: /proc/self/cgroup; then
	mount -n -t tmpfs -o mode=755 cgroup /sys/fs/cgroup
	cd /sys/fs/cgroup
	while IFS=: read -r id names path; do
		case $names in
		"") ;;
		name=*) mkdir "${names#name=}"; mount -n -t cgroup -o "none,$names" cgroup "${names#name=}" ;;
		*) mkdir "$names"; mount -n -t cgroup -o "$names" cgroup "$names" ;;
		esac
	done </proc/self/cgroup
else
	mount -n -t cgroup2 cgroup /sys/fs/cgroup
	cd /sys/fs/cgroup
	mkdir init
	echo $$ >init/cgroup.procs
	for name in $(cat cgroup.controllers); do echo "+$name" >cgroup.subtree_control; done
fi
cd /
sh -c 'LISTEN_FDS=1 LISTEN_PID=$$ exec dockerd --host fd://' &
exec 3<&-
trap 'kill $!; wait $!' TERM
wait $!
`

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

// startDaemon creates the namespaces. Their first process waits for proceed.
func startDaemon(tasks *lifecycle.Tasks, root int, env []string, socket *os.File, log io.Writer) (*daemon, error) {
	// Compose files for search engines set `memlock: -1`, and nothing in a user namespace can raise a
	// hard limit. The control group still counts locked memory.
	_ = unix.Setrlimit(unix.RLIMIT_MEMLOCK, &unix.Rlimit{Cur: 8 << 20, Max: unix.RLIM_INFINITY})
	ids := []syscall.SysProcIDMap{{ContainerID: 0, HostID: root, Size: idsInSlot}}
	cmd := exec.Command("/bin/sh", "-c", enterScript, "slipway-engine", initScript)
	// dockerd skips AppArmor, which it could not load here, if "container" is set.
	cmd.Env = append([]string{"PATH=" + searchPath, "HOME=/root", "container=slipway"}, env...)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = "/", log, log, []*os.File{socket}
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
		err := cmd.Start()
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

// withOwnKeyring keeps the agent's session keyring from the children of the calling thread.
func withOwnKeyring() error {
	_, err := unix.KeyctlInt(unix.KEYCTL_JOIN_SESSION_KEYRING, 0, 0, 0, 0)
	if err != nil && !errors.Is(err, unix.ENOSYS) {
		return fmt.Errorf("cannot create a session keyring: %w", err)
	}
	return nil
}

func (d *daemon) proceed() error {
	_, err := io.WriteString(d.release, "\n")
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
