package engines

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Problem is why a host cannot run private engines.
type Problem struct {
	// Code is a few words with dashes, such as needs-root. The agent reports it to the coordinators.
	Code   string
	Remedy string
}

// packages names the Debian package of each program that an engine needs.
var packages = [][2]string{
	{"dockerd", "docker.io"},
	{"containerd", "containerd"},
	{"runc", "runc"},
	{"ip", "iproute2"},
	{"iptables-restore", "iptables"},
}

// HostSocket returns the path of the socket of the host's engine, or "" if the engine is remote.
func HostSocket(dockerHost string) string {
	path, local := strings.CutPrefix(cmp.Or(dockerHost, os.Getenv("DOCKER_HOST"), "unix:///var/run/docker.sock"), "unix://")
	if !local {
		return ""
	}
	return path
}

// Check returns why an agent with this directory cannot run private engines, or nil. It changes nothing.
func Check(dir, hostSocket string) *Problem {
	if os.Geteuid() != 0 {
		return &Problem{"needs-root", "run the agent as root, as the packaged service does"}
	}
	if !privileged() {
		return &Problem{"needs-privileges", "the agent lacks CAP_SYS_ADMIN or CAP_NET_ADMIN; in a container, run it with --privileged"}
	}
	if !mapsEngineIDs() {
		return &Problem{"needs-all-user-ids", "the agent runs in a user namespace; run it on a virtual or physical machine"}
	}
	var name unix.Utsname
	if err := unix.Uname(&name); err == nil && !recentKernel(unix.ByteSliceToString(name.Release[:])) {
		return &Problem{"needs-linux-5.12", "upgrade the kernel to 5.12 or later"}
	}
	if limit, err := os.ReadFile("/proc/sys/user/max_user_namespaces"); err != nil || strings.TrimSpace(string(limit)) == "0" {
		return &Problem{"needs-user-namespaces", "allow them with `sysctl user.max_user_namespaces=15000`"}
	}
	for _, p := range packages {
		if !installed(p[0]) {
			return &Problem{"needs-" + p[0], fmt.Sprintf("install %s, which on Debian is in the package %s", p[0], p[1])}
		}
	}
	if !sharesProcesses(hostSocket) {
		return &Problem{"needs-local-docker", "use a Docker engine that runs as root on this host; in a container, run the agent with --pid host"}
	}
	return checkDir(dir)
}

func privileged() bool {
	const needed = 1<<unix.CAP_SYS_ADMIN | 1<<unix.CAP_NET_ADMIN
	var data [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &data[0])
	return err == nil && data[0].Effective&needed == needed
}

func mapsEngineIDs() bool {
	text, err := os.ReadFile("/proc/self/uid_map")
	return err != nil || slices.Equal(strings.Fields(string(text)), []string{"0", "0", "4294967295"})
}

// recentKernel reports whether a kernel has ID-mapped mounts, and overlayfs in user namespaces.
func recentKernel(release string) bool {
	var major, minor int
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	return err == nil && (major > 5 || major == 5 && minor >= 12)
}

func installed(program string) bool {
	return slices.ContainsFunc(filepath.SplitList(searchPath), func(dir string) bool {
		return unix.Access(filepath.Join(dir, program), unix.X_OK) == nil
	})
}

// sharesProcesses reports whether the engine's process IDs are valid here. An engine that is
// not running passes: the agent waits for it.
func sharesProcesses(socket string) bool {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		return socket != ""
	}
	defer conn.Close()
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	var peer *unix.Ucred
	_ = raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	return err == nil && peer != nil && peer.Pid != 0 && peer.Uid == 0
}

func checkDir(dir string) *Problem {
	var stat unix.Statfs_t
	for errors.Is(unix.Statfs(dir, &stat), fs.ErrNotExist) && filepath.Dir(dir) != dir {
		dir = filepath.Dir(dir)
	}
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		dir = resolved
	}
	for _, visible := range append([]string{dataDir}, programDirs...) {
		if strings.HasPrefix(dir+"/", visible+"/") {
			return &Problem{"needs-other-data-dir", "move the agent's data directory out of " + visible}
		}
	}
	switch uint32(stat.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC:
		return nil
	default:
		return &Problem{"needs-ext4-or-xfs", "put the agent's data directory on ext4, XFS, Btrfs or F2FS"}
	}
}
