package engines

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

const cgroupDir = "/sys/fs/cgroup"

// runInit is pid 1 of an engine, once the keeper has moved it into its control group. It leaves
// the host's file systems, and runs dockerd on the socket that is its standard output. A tenant
// can control this process, so it must hold nothing that dockerd does not.
func runInit(ctx context.Context, cfg initConfig) error {
	runtime.LockOSThread() // dockerd inherits the cgroup namespace of this thread
	err := enterRoot()
	if err != nil {
		return err
	}
	err = mountCgroups()
	if err != nil {
		return err
	}
	err = unix.Sethostname([]byte("engine"))
	if err != nil {
		return fmt.Errorf("cannot set the host name: %w", err)
	}
	// dockerd needs its storage driver while it shuts down.
	tasks := lifecycle.NewTasks(context.WithoutCancel(ctx))
	defer func() { _ = tasks.Stop() }()
	// dockerd skips AppArmor, which it could not load here, if "container" is set.
	env := append([]string{"PATH=" + searchPath, "HOME=/root", "container=slipway"}, cfg.Env...)
	containerd := 0
	switch cfg.Storage {
	case pluginDriver:
		err = serveLayers(tasks)
	case snapshotter:
		containerd, err = startContainerd(tasks, env)
	}
	if err != nil {
		return err
	}
	return runDockerd(ctx, env, containerd)
}

// enterRoot makes rootDir the root of the mount namespace, and detaches all other mounts.
func enterRoot() error {
	err := unix.Mount(rootDir, rootDir, "", unix.MS_BIND|unix.MS_REC, "")
	if err != nil {
		return fmt.Errorf("cannot mount the root: %w", err)
	}
	// The kernel allows proc and sysfs only while the host's are still mounted.
	err = errors.Join(
		mountNew("proc", rootDir+"/proc", ""),
		mountNew("sysfs", rootDir+"/sys", ""),
		mountNew("devpts", rootDir+"/dev/pts", "newinstance,ptmxmode=0666"),
		mountNew("tmpfs", rootDir+"/run/docker", "mode=711"),
		mountNew("tmpfs", rootDir+"/run/containerd", "mode=711"),
		mountNew("tmpfs", rootDir+"/run/runc", "mode=711"))
	if err != nil {
		return err
	}
	err = unix.PivotRoot(rootDir, rootDir+oldRoot)
	if err != nil {
		return fmt.Errorf("cannot change the root: %w", err)
	}
	err = errors.Join(
		unix.Chdir("/"),
		unix.Unmount(oldRoot, unix.MNT_DETACH),
		unix.Rmdir(oldRoot),
		unix.Mount("", "/", "", unix.MS_SHARED|unix.MS_REC, ""))
	if err != nil {
		return fmt.Errorf("cannot detach from the host's file systems: %w", err)
	}
	return nil
}

func mountNew(kind, dir, options string) error {
	err := os.MkdirAll(dir, 0o755)
	if err == nil {
		err = unix.Mount(kind, dir, kind, 0, options)
	}
	if err != nil {
		return fmt.Errorf("cannot mount %s at %s: %w", kind, dir, err)
	}
	return nil
}

// mountCgroups shows the delegated control group as the root of each hierarchy.
func mountCgroups() error {
	err := unix.Unshare(unix.CLONE_NEWCGROUP)
	if err != nil {
		return fmt.Errorf("cannot create a cgroup namespace: %w", err)
	}
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return err
	}
	if strings.Contains(string(own), ":memory:") {
		return mountCgroupsV1(string(own))
	}
	return mountCgroupsV2()
}

// mountCgroupsV1 takes the text of /proc/self/cgroup.
func mountCgroupsV1(own string) error {
	err := mountNew("tmpfs", cgroupDir, "mode=755")
	for line := range strings.Lines(own) {
		options := strings.Split(line, ":")[1]
		dir, named := strings.CutPrefix(options, "name=")
		if named {
			options = "none," + options
		}
		if dir != "" {
			err = errors.Join(err, mountNew("cgroup", filepath.Join(cgroupDir, dir), options))
		}
	}
	return err
}

func mountCgroupsV2() error {
	err := mountNew("cgroup2", cgroupDir, "")
	if err != nil {
		return err
	}
	controllers, err := os.ReadFile(cgroupDir + "/cgroup.controllers")
	if err != nil {
		return err
	}
	// Only a group without processes can enable controllers for its children.
	err = errors.Join(
		os.Mkdir(cgroupDir+"/init", 0o755),
		os.WriteFile(cgroupDir+"/init/cgroup.procs", []byte("1"), 0))
	for _, name := range strings.Fields(string(controllers)) {
		err = errors.Join(err, os.WriteFile(cgroupDir+"/cgroup.subtree_control", []byte("+"+name), 0))
	}
	return err
}

// runDockerd reaps orphans until dockerd or the process containerd exits. That is no error: its own last message has the cause.
func runDockerd(ctx context.Context, env []string, containerd int) error {
	cmd := exec.Command("/bin/sh", "-c", "LISTEN_FDS=1 LISTEN_PID=$$ exec dockerd --host fd://")
	cmd.Env = env
	cmd.Stdout = os.Stderr
	cmd.Stderr = os.Stderr
	cmd.ExtraFiles = []*os.File{os.Stdout}
	err := cmd.Start()
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(unix.SIGTERM) })()
	for {
		pid, err := unix.Wait4(-1, nil, 0, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || pid == cmd.Process.Pid || pid == containerd {
			return err
		}
	}
}
