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

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

// sandbox is the in-memory state of one sandbox. The pool's mutex guards it.
type sandbox struct {
	holder      *attemptState // the attempt that has claimed it, or nil
	everClaimed bool          // an attempt has claimed it, now or earlier
	tenant      ci.TenantID   // of that attempt
	baseline    string        // its footprint when it was claimed
	// servers is the host's DNS configuration when the sandbox was created.
	servers string
	// proc is the open /proc directory of the sandbox's process. Reads fail after that exits, even
	// if its PID is reused. If proc is nil, the sandbox serves only one step.
	proc     *os.Root
	etcFiles []etcFile
}

// etcFile is a copy of a sandbox's /etc/hosts, /etc/hostname or /etc/resolv.conf. The engine mounts
// the originals, writable, into every container that joins the sandbox.
type etcFile struct {
	target   string
	data     []byte
	mode     fs.FileMode
	uid, gid int
}

// canServe reports whether no other tenant has used the sandbox, and its DNS configuration is current.
func (s *sandbox) canServe(tenant ci.TenantID, servers string) bool {
	return s == nil || (!s.everClaimed || s.tenant == tenant) && s.servers == servers
}

// assign gives the sandbox to an attempt. The attempt's container must not be running yet.
func (s *sandbox) assign(m *attemptState, tenant ci.TenantID) {
	s.holder, s.everClaimed, s.tenant = m, true, tenant
	s.baseline = s.footprint()
}

// untouched reports whether the sandbox is running and its network has not been used since assign.
func (s *sandbox) untouched() bool { return s.baseline != "" && s.footprint() == s.baseline }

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

// footprint summarizes the use of a network namespace from /proc/PID/net/sockstat and dev: the open
// sockets of all families, and the packets sent by each interface. It returns "" if it cannot parse
// them.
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
	if found < 2 { // expect loopback and the bridge interface
		return ""
	}
	return out
}

// trackSandbox opens the files that later show whether a sandbox can be reused. That fails with a
// remote engine or a non-root agent, and the sandbox then serves only one step.
func (r *Runtime) trackSandbox(ctx context.Context, name string) *sandbox {
	s, err := r.openSandbox(ctx, name)
	if err != nil {
		r.cfg.Log.Debug("a network sandbox serves one step only", "sandbox", name, "why", err)
		s.close()
		return &sandbox{}
	}
	return s
}

func (r *Runtime) openSandbox(ctx context.Context, name string) (*sandbox, error) {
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
	// A remote engine's PID may belong to an unrelated local process.
	groups, err := s.proc.ReadFile("cgroup")
	if err != nil || !strings.Contains(string(groups), c.ID) {
		return s, ci.Errorf(ci.Unavailable, "its process %d is not visible on this host: %w", c.State.Pid, err)
	}
	s.etcFiles, err = readEtcFiles(c)
	return s, err
}

func readEtcFiles(c container.InspectResponse) (files []etcFile, _ error) {
	for target, path := range map[string]string{"/etc/hosts": c.HostsPath, "/etc/hostname": c.HostnamePath, "/etc/resolv.conf": c.ResolvConfPath} {
		f, err := readEtcFile(target, path)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return files, nil
}

func readEtcFile(target, path string) (etcFile, error) {
	info, err := os.Stat(path)
	if err != nil {
		return etcFile{}, err
	}
	f := etcFile{target: target, mode: info.Mode().Perm()}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		f.uid, f.gid = int(st.Uid), int(st.Gid)
	}
	f.data, err = os.ReadFile(path)
	return f, err
}

// etcFilesDir holds an attempt's etcFile copies, below its directory.
const etcFilesDir = "runtime/names"

// mountEtcFiles mounts private copies of the etcFiles of a reusable sandbox or anchor, so that a step cannot
// change them for later steps.
func (r *Runtime) mountEtcFiles(s runtime.Spec, name string, host *container.HostConfig) error {
	r.pool.mu.Lock()
	var files []etcFile
	if box := r.pool.tracked[name]; box != nil {
		files = box.etcFiles
	}
	r.pool.mu.Unlock()
	joined, isAnchor := r.anchors.Load(s.NetworkOf)
	if isAnchor {
		files = joined.(*anchor).etcFiles
	}
	for _, f := range files {
		taken := func(m mount.Mount) bool { return m.Target == f.target }
		if slices.ContainsFunc(host.Mounts, taken) {
			continue
		}
		path := filepath.Join(s.Dir, etcFilesDir, filepath.Base(f.target))
		if err := f.write(path); err != nil {
			return fmt.Errorf("cannot write the step's own %s: %w", f.target, err)
		}
		host.Mounts = append(host.Mounts, mount.Mount{Type: mount.TypeBind, Source: path, Target: f.target})
	}
	return nil
}

// write replaces the file with a new inode, so that a running container keeps its current one.
func (f etcFile) write(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := atomicfile.WriteUnsynced(path, f.data, f.mode); err != nil {
		return err
	}
	return os.Chown(path, f.uid, f.gid)
}

// isEtcFileMount reports whether mountEtcFiles added m. A container without a sandbox gets these
// files from the engine instead.
func isEtcFileMount(m mount.Mount) bool {
	return strings.HasSuffix(filepath.Dir(m.Source), "/"+etcFilesDir)
}
