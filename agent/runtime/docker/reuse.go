package docker

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/shared/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

// sandbox is what this process knows of one of its sandboxes; guarded by the pool's
// mutex.
type sandbox struct {
	by     *memo       // the attempt that has it
	worn   bool        // an attempt had it before, or has it
	tenant ci.TenantID // of that attempt
	before string      // its footprint when it was claimed
	// servers are the host's name servers when it was made.
	servers string
	// proc is /proc of its process, which fails once that is gone, whoever gets the
	// number next. Nil where it cannot be seen: the sandbox then serves one step.
	proc  *os.Root
	names []namesFile
}

// namesFile is a file of names that the engine makes for a container with a network
// of its own, and mounts, for writing, into all that join it.
type namesFile struct {
	target   string
	data     []byte
	mode     fs.FileMode
	uid, gid int
}

// serves tells whether a step of a tenant may have the sandbox, on a host with these name
// servers.
func (s *sandbox) serves(tenant ci.TenantID, servers string) bool {
	return s == nil || (!s.worn || s.tenant == tenant) && s.servers == servers
}

// lend gives the sandbox to an attempt, whose container does not run yet.
func (s *sandbox) lend(m *memo, tenant ci.TenantID) {
	s.by, s.worn, s.tenant = m, true, tenant
	s.before = s.footprint()
}

// untouched tells whether the sandbox is alive and nobody has used its network
// since it was lent.
func (s *sandbox) untouched() bool { return s.before != "" && s.footprint() == s.before }

func (s *sandbox) footprint() string {
	if s.proc == nil {
		return ""
	}
	sockets, err := s.proc.ReadFile("net/sockstat")
	if err != nil {
		return ""
	}
	devices, err := s.proc.ReadFile("net/dev")
	if err != nil {
		return ""
	}
	return footprint(string(sockets), string(devices))
}

func (s *sandbox) close() {
	if s != nil && s.proc != nil {
		_ = s.proc.Close()
	}
}

// footprint sums up the use of a network from /proc/PID/net/sockstat and dev: how
// many sockets are open in it, of any family, and how many packets each interface
// has sent. Empty means that it cannot be told.
func footprint(sockets, devices string) string {
	out, _, _ := strings.Cut(sockets, "\n")
	if !strings.HasPrefix(out, "sockets: used ") {
		return ""
	}
	found := 0
	for line := range strings.Lines(devices) {
		name, counts, ok := strings.Cut(line, ":")
		if f := strings.Fields(counts); ok && len(f) == 16 {
			out += ", " + strings.TrimSpace(name) + " sent " + f[9]
			found++
		}
	}
	if found < 2 { // loopback and the bridge's
		return ""
	}
	return out
}

// see opens what tells later whether a sandbox may be used again. Without it, on
// an engine elsewhere or for an agent that is not root, it serves one step.
func (r *Runtime) see(ctx context.Context, name string) *sandbox {
	s, err := r.open(ctx, name)
	if err != nil {
		r.cfg.Log.Debug("a network sandbox serves one step only", "sandbox", name, "why", err)
		s.close()
		return &sandbox{}
	}
	return s
}

func (r *Runtime) open(ctx context.Context, name string) (*sandbox, error) {
	s := &sandbox{}
	c, err := r.api().ContainerInspect(ctx, name)
	if err != nil {
		return s, err
	}
	if c.State == nil || c.State.Pid == 0 {
		return s, ci.Errorf(ci.Unavailable, "it is not running")
	}
	if s.proc, err = os.OpenRoot(fmt.Sprintf("/proc/%d", c.State.Pid)); err != nil {
		return s, err
	}
	// An engine elsewhere counts its processes by itself.
	groups, err := s.proc.ReadFile("cgroup")
	if err != nil || !strings.Contains(string(groups), c.ID) {
		return s, ci.Errorf(ci.Unavailable, "its process %d is not visible on this host: %w", c.State.Pid, err)
	}
	for target, path := range map[string]string{"/etc/hosts": c.HostsPath, "/etc/hostname": c.HostnamePath, "/etc/resolv.conf": c.ResolvConfPath} {
		f, err := readNames(target, path)
		if err != nil {
			return s, err
		}
		s.names = append(s.names, f)
	}
	return s, nil
}

func readNames(target, path string) (namesFile, error) {
	info, err := os.Stat(path)
	if err != nil {
		return namesFile{}, err
	}
	f := namesFile{target: target, mode: info.Mode().Perm()}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		f.uid, f.gid = int(st.Uid), int(st.Gid)
	}
	f.data, err = os.ReadFile(path)
	return f, err
}

// namesDir has an attempt's own copies of its sandbox's files of names.
const namesDir = "runtime/names"

// ownNames gives a step its own files of names where its sandbox may serve others
// later: the step may write them, and would write those of the sandbox.
func (r *Runtime) ownNames(s runtime.Spec, name string, host *container.HostConfig) error {
	r.pool.mu.Lock()
	var files []namesFile
	if box := r.pool.ours[name]; box != nil {
		files = box.names
	}
	r.pool.mu.Unlock()
	for _, f := range files {
		taken := func(m mount.Mount) bool { return m.Target == f.target }
		if slices.ContainsFunc(host.Mounts, taken) {
			continue
		}
		path := filepath.Join(s.Dir, namesDir, filepath.Base(f.target))
		if err := f.write(path); err != nil {
			return fmt.Errorf("cannot write the step's own %s: %w", f.target, err)
		}
		host.Mounts = append(host.Mounts, mount.Mount{Type: mount.TypeBind, Source: path, Target: f.target})
	}
	return nil
}

// write makes a new file: a container that runs keeps the one that it has.
func (f namesFile) write(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := atomicfile.WriteUnsynced(path, f.data, f.mode); err != nil {
		return err
	}
	return os.Chown(path, f.uid, f.gid)
}

// isNamesFile tells the mounts of ownNames: a container with a network of its own
// has names of its own.
func isNamesFile(m mount.Mount) bool {
	return strings.HasSuffix(filepath.Dir(m.Source), "/"+namesDir)
}
