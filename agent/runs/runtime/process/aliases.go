package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	goruntime "runtime"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// CanAlias reports whether the agent has the privilege to create a mount namespace, which Spec.Aliases needs.
func (*Runtime) CanAlias() bool { return withAliases(nil, func() error { return nil }) == nil }

// withAliases calls start on a thread that sees the aliases. A process that it starts inherits that view.
func withAliases(aliases []runtime.Mount, start func() error) error {
	var thread errgroup.Group
	thread.Go(func() error {
		goruntime.LockOSThread() // a thread that stays locked ends with its goroutine
		if unix.Gettid() == unix.Getpid() {
			// The main thread cannot end, and /proc/self shows its mounts.
			defer goruntime.UnlockOSThread()
			return withAliases(aliases, start)
		}
		err := enterAliases(aliases)
		if err != nil {
			return err
		}
		return start()
	})
	return thread.Wait()
}

// enterAliases moves the thread into a mount namespace in which the aliases are symbolic links. Other steps create
// and delete their workspaces at those paths, which would detach a mount there. An empty file system therefore
// replaces the directory two levels up, which holds a tenant's workspaces. An alias is omitted if the host
// lacks that directory. All aliases must have one source.
func enterAliases(aliases []runtime.Mount) error {
	err := unix.Unshare(unix.CLONE_NEWNS)
	if err == nil {
		err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, "")
	}
	if err != nil {
		return fmt.Errorf("cannot create a mount namespace: %w", err)
	}
	if len(aliases) == 0 {
		return nil
	}
	path := aliases[0].Source
	workspace, err := os.Open(path)
	if err != nil {
		return err
	}
	defer workspace.Close()
	var covered []string
	for _, alias := range aliases {
		root := rootOf(alias.Target)
		_, err = os.Stat(root)
		if missing(err) {
			continue
		}
		if !slices.Contains(covered, root) {
			covered = append(covered, root)
			err = cover(root, workspace)
		}
		if err == nil {
			err = os.MkdirAll(filepath.Dir(alias.Target), 0o755)
		}
		if err == nil {
			err = os.Symlink(path, alias.Target)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) { // two paths can name one directory
			return fmt.Errorf("cannot link %s to the workspace: %w", alias.Target, err)
		}
	}
	return nil
}

func rootOf(workspace string) string { return filepath.Dir(filepath.Dir(workspace)) }

// cover hides everything in root except the workspace.
func cover(root string, workspace *os.File) error {
	err := unix.Mount("tmpfs", root, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755")
	if err != nil {
		return err
	}
	_, err = os.Stat(workspace.Name())
	if !missing(err) {
		return err
	}
	err = os.MkdirAll(workspace.Name(), 0o755)
	if err != nil {
		return err
	}
	return unix.Mount(fmt.Sprintf("/proc/self/fd/%d", workspace.Fd()), workspace.Name(), "", unix.MS_BIND|unix.MS_REC, "")
}
