package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/stepinit/embedded"
)

const (
	// within bounds one check.
	within = 10 * time.Second
	// Below these an agent takes no steps, or soon none.
	fullSpace, lowSpace = 2 << 30, 10 << 30
	fewFiles            = 4096
)

// Kernel checks for what slipway asks of it: pidfd_open, of Linux 5.3.
func Kernel() Finding {
	const check = "kernel"
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return bad(check, Fail, "run slipway on Linux 5.3 or newer", "cannot ask: %v", err)
	}
	release := unix.ByteSliceToString(u.Release[:])
	fd, err := unix.PidfdOpen(os.Getpid(), 0)
	if err != nil {
		return bad(check, Warn, "use Linux 5.3 or newer, and a sandbox that allows pidfd_open", "%s has no pidfd_open: %v", release, err)
	}
	_ = unix.Close(fd) // nothing was done with it
	return ok(check, "Linux %s", release)
}

// Cgroups checks whether steps can be limited.
func Cgroups() Finding {
	const check = "cgroups"
	do := "run the agent as root, with Delegate=yes in its unit: otherwise process steps have no resource limits"
	unified, v2 := os.ReadFile("/sys/fs/cgroup/cgroup.controllers")
	_, v1 := os.Stat("/sys/fs/cgroup/memory")
	switch {
	case v2 != nil && v1 != nil:
		return bad(check, Warn, "mount the control groups at /sys/fs/cgroup", "not mounted")
	case os.Getuid() != 0:
		return bad(check, Warn, do, "only root may create them")
	case unix.Access("/sys/fs/cgroup", unix.W_OK) != nil:
		return bad(check, Warn, do, "/sys/fs/cgroup cannot be written")
	case v2 != nil:
		return ok(check, "version 1")
	}
	for _, need := range []string{"cpu", "memory", "pids"} {
		if !slices.Contains(strings.Fields(string(unified)), need) {
			return bad(check, Warn, "enable the kernel's cgroup controllers cpu, memory and pids", "version 2, without %s", need)
		}
	}
	return ok(check, "version 2")
}

// Disk checks for room below a folder, which need not be there yet.
func Disk(name, dir string) Finding {
	check := "disk of " + name
	there := dir
	for {
		if _, err := os.Stat(there); err == nil || there == filepath.Dir(there) {
			break
		}
		there = filepath.Dir(there)
	}
	var st unix.Statfs_t
	if err := unix.Statfs(there, &st); err != nil {
		return bad(check, Fail, "choose another directory", "cannot inspect %s: %v", there, err)
	}
	return judgeDisk(check, dir, int64(st.Bavail)*st.Bsize, int64(st.Files), int64(st.Ffree))
}

func judgeDisk(check, dir string, free, inodes, inodesFree int64) Finding {
	found := units.BytesSize(float64(free)) + " free in " + dir
	do := "free disk space there, or use a larger disk"
	switch {
	case free < fullSpace:
		return bad(check, Fail, do, "%s", found)
	case inodes > 0 && inodesFree < inodes/20:
		return bad(check, Fail, "delete small files there, or recreate the file system with more inodes", "%s, but %d of %d inodes left", found, inodesFree, inodes)
	case free < lowSpace:
		return bad(check, Warn, do, "%s", found)
	default:
		return ok(check, "%s", found)
	}
}

// Git checks for git, with which agents check sources out.
func Git(ctx context.Context) Finding {
	const check = "git"
	out, err := exec.CommandContext(ctx, "git", "--version").Output()
	if err != nil {
		return bad(check, Warn, "install git: checkouts need it", "cannot run it: %v", err)
	}
	return ok(check, "%s", strings.TrimSpace(strings.TrimPrefix(string(out), "git version ")))
}

// Init checks for a binary that can be pid 1 of containers.
func Init() Finding {
	const check = "container init"
	_, origin, err := embedded.Load()
	if err != nil {
		return bad(check, Warn, embedded.Remedy,
			"%v. Without an init, container steps start more slowly and only their first process receives signals", err)
	}
	return ok(check, "%s", origin)
}

// Files checks how many files a process may open.
func Files() Finding {
	const check = "open files"
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return bad(check, Warn, "set LimitNOFILE", "cannot ask: %v", err)
	}
	if l.Max < fewFiles {
		return bad(check, Warn, "set LimitNOFILE=1048576 in the unit, or raise ulimit -n", "at most %d", l.Max)
	}
	return ok(check, "at most %d", l.Max)
}

// Docker checks the engine; without one an agent that needs it fails.
func Docker(ctx context.Context, host string, needed bool) Finding {
	const check = "docker"
	state := Warn
	if needed {
		state = Fail
	}
	if host == "" {
		host = os.Getenv("DOCKER_HOST")
	}
	if host == "" {
		host = "unix:///var/run/docker.sock"
	}
	version, err := engine(ctx, host)
	switch {
	case errors.Is(err, syscall.EACCES):
		return bad(check, state, "run the agent as root, or make its user a member of the group docker", "permission denied for %s", host)
	case err != nil:
		return bad(check, state, "install and start a Docker engine, or let the agent run only process steps: executors: [process]", "no engine answers at %s: %v", host, err)
	}
	return judgeDocker(version, state)
}

func judgeDocker(version string, state State) Finding {
	const check = "docker"
	part := strings.SplitN(version, ".", 3)
	major, err := strconv.Atoi(part[0])
	minor := 0
	if err == nil && len(part) > 1 {
		minor, err = strconv.Atoi(part[1])
	}
	if err == nil && (major < 20 || major == 20 && minor < 10) {
		return bad(check, state, "use Docker 20.10 or newer", "engine %s", version)
	}
	return ok(check, "engine %s", version)
}

// engine asks for the version of the engine at host. Docker's client library would hide why a connection fails.
func engine(ctx context.Context, host string) (string, error) {
	u, err := url.Parse(host)
	if err != nil {
		return "", err
	}
	network, address := u.Scheme, u.Host
	if network == "unix" {
		address = u.Path
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	client := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, address)
		},
	}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://docker/version", nil)
	if err != nil {
		return "", err
	}
	res, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	var got struct{ Version string }
	err = json.NewDecoder(res.Body).Decode(&got)
	return got.Version, err
}
