package engines

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

const (
	// rootDir is where each keeper mounts its engine's root, in a mount namespace of its own.
	rootDir = hostDir + "/root"
	dataDir = "/var/lib/docker"
	// oldRoot holds the host's root between pivot_root and its unmounting.
	oldRoot = "/.host"

	// restrictions are cleared where no writer can create device nodes. BuildKit, `docker cp` and
	// `docker run --init` remount without these flags, which fails while they are locked.
	restrictions = unix.MOUNT_ATTR_NODEV | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NOEXEC
	// searchPath is where the engine and its keeper look for programs.
	searchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)

// programDirs are what an engine sees of the host, read-only.
var programDirs = []string{
	"/bin", "/sbin", "/lib", "/lib64", "/usr/bin", "/usr/sbin", "/usr/lib", "/usr/lib64", "/usr/libexec",
	"/usr/local/bin", "/usr/local/sbin", "/usr/local/lib", "/usr/local/libexec", "/etc/alternatives",
}

// publicFiles are copied from the host.
var publicFiles = []string{"/etc/ld.so.cache", "/etc/os-release", "/etc/protocols", "/etc/localtime"}

// buildRoot mounts the engine's root file system at rootDir. The engine does not run yet, so
// paths below it are still safe to follow.
func buildRoot(p paths, root int, daemonConfig map[string]any, caBundle string) error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return fmt.Errorf("cannot detach from the host's mounts: %w", err)
	}
	// Containers write to the root through bind mounts. On disk, that counts toward the disk limit
	// and takes no memory from later steps.
	source := p.root()
	if err := errors.Join(os.MkdirAll(rootDir, 0o755), os.RemoveAll(source), os.Mkdir(source, 0o755)); err != nil {
		return err
	}
	if err := bind(source, "", unix.MountAttr{Attr_clr: restrictions}); err != nil {
		return err
	}
	files, err := etcFiles(daemonConfig, caBundle)
	if err != nil {
		return err
	}
	if err := populate(files, root); err != nil {
		return fmt.Errorf("cannot fill the root file system: %w", err)
	}
	for _, dir := range programDirs {
		if info, err := os.Lstat(dir); err != nil || !info.IsDir() {
			continue
		}
		if err := bind(dir, dir, unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY, Attr_clr: restrictions}); err != nil {
			return err
		}
	}
	for _, name := range devices {
		if err := bind("/dev/"+name, "/dev/"+name, unix.MountAttr{Attr_set: unix.MOUNT_ATTR_NOSUID}); err != nil {
			return err
		}
	}
	if err := bind(p.data(), dataDir, unix.MountAttr{Attr_clr: restrictions}); err != nil {
		return err
	}
	// Mounts that reach the engine by propagation have their flags locked by the kernel.
	return unix.Mount("", rootDir, "", unix.MS_SHARED, "")
}

// removeRoot undoes buildRoot, once the engine has stopped.
func removeRoot(p paths) error {
	_ = unix.Unmount(rootDir, unix.MNT_DETACH) // a failed start may not have mounted it
	return os.RemoveAll(p.root())
}

var devices = []string{"null", "zero", "full", "random", "urandom", "tty"}

// etcFiles returns the engine's configuration by path. It takes no credentials from the host.
func etcFiles(daemonConfig map[string]any, caBundle string) (map[string][]byte, error) {
	daemon, err := json.Marshal(daemonConfig)
	if err != nil {
		return nil, err
	}
	hosts, _ := os.ReadFile("/etc/hosts") // names of registries and mirrors may be there
	resolver, _ := os.ReadFile("/etc/resolv.conf")
	files := map[string][]byte{
		"/etc/docker/daemon.json": daemon,
		"/etc/passwd":             []byte("root:x:0:0:root:/root:/bin/sh\n"),
		"/etc/group":              []byte("root:x:0:\n"),
		"/etc/nsswitch.conf":      []byte("passwd: files\ngroup: files\nhosts: files dns\n"),
		"/etc/hosts":              fmt.Appendf(nil, "127.0.0.1 localhost engine\n%s %s\n%s", uplinkAddr, ci.RegistryHost, hosts),
		"/etc/resolv.conf":        resolvConf(resolver),
	}
	registryCAs, _ := filepath.Glob("/etc/docker/certs.d/*/*.crt") // client keys stay on the host
	for _, path := range slices.Concat(publicFiles, registryCAs) {
		if data, err := os.ReadFile(path); err == nil {
			files[path] = data
		}
	}
	for _, path := range append([]string{caBundle}, hostnet.SystemBundles...) {
		if data, err := os.ReadFile(path); err == nil {
			files[hostnet.SystemBundles[0]] = data
			break
		}
	}
	return files, nil
}

// resolvConf keeps the host's search domains and options, and names the keeper as the only server.
func resolvConf(host []byte) []byte {
	text := fmt.Appendf(nil, "nameserver %s\n", uplinkAddr)
	for line := range strings.Lines(string(host)) {
		if f := strings.Fields(line); len(f) > 1 && slices.Contains([]string{"search", "domain", "options"}, f[0]) {
			text = append(text, strings.Join(f, " ")+"\n"...)
		}
	}
	return text
}

// populate creates the files, links and mount points of the root, and gives them to the engine.
func populate(files map[string][]byte, owner int) error {
	links := map[string]string{
		"/var/run": "../run", "/dev/ptmx": "pts/ptmx", "/dev/fd": "/proc/self/fd", "/etc/mtab": "/proc/self/mounts",
	}
	dirs := []string{"/proc", "/sys", "/run", "/tmp", "/root", "/dev/pts", "/dev/shm", "/dev/mqueue", oldRoot, dataDir}
	for _, dir := range programDirs {
		if target, err := os.Readlink(dir); err == nil {
			links[dir] = target
		} else {
			dirs = append(dirs, dir)
		}
	}
	for _, name := range devices {
		files["/dev/"+name] = nil
	}
	var err error
	for _, dir := range dirs {
		err = errors.Join(err, os.MkdirAll(rootDir+dir, 0o755))
	}
	for path, data := range files {
		err = errors.Join(err, os.MkdirAll(filepath.Dir(rootDir+path), 0o755), os.WriteFile(rootDir+path, data, 0o644))
	}
	for path, target := range links {
		err = errors.Join(err, os.Symlink(target, rootDir+path))
	}
	return errors.Join(err, os.Chmod(rootDir+"/tmp", 0o777|fs.ModeSticky),
		filepath.WalkDir(rootDir, func(path string, _ fs.DirEntry, err error) error {
			return errors.Join(err, os.Lchown(path, owner, owner))
		}))
}

// bind mounts a path of the host, without the mounts below it, into the root.
func bind(source, target string, attr unix.MountAttr) error {
	tree, err := cloneTree(source, attr)
	if err != nil {
		return err
	}
	defer tree.Close()
	if err := unix.MoveMount(int(tree.Fd()), "", unix.AT_FDCWD, rootDir+target, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return fmt.Errorf("cannot mount %s: %w", source, err)
	}
	return nil
}

// cloneTree returns a mount of source that is not attached anywhere yet.
func cloneTree(source string, attr unix.MountAttr) (*os.File, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("cannot mount %s: %w", source, err)
	}
	tree := os.NewFile(uintptr(fd), source)
	attr.Propagation = unix.MS_PRIVATE
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &attr); err != nil {
		if attr.Attr_set&unix.MOUNT_ATTR_IDMAP != 0 {
			err = fmt.Errorf("%w; its file system must support ID-mapped mounts, as ext4 and XFS do", err)
		}
		return nil, errors.Join(fmt.Errorf("cannot mount %s: %w", source, err), tree.Close())
	}
	return tree, nil
}
