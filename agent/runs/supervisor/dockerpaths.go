package supervisor

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// tempTarget is TMPDIR in a container step with a Docker socket. It is not /tmp, where a path may mean the host's,
// nor the directory's path on the host, which leaves too little space for the name of a socket.
const tempTarget = "/slipway-tmp"

// DockerPaths lists the directories of a step that its containers can mount.
type DockerPaths struct {
	// Mounts maps the step's directories to their paths on the host. A key may begin with ~.
	Mounts map[string]string
	// Links maps the symbolic links that a process step has instead of mounts to their targets.
	Links map[string]string
}

// tempDir returns the temporary directory that a step shares with its containers, or "" if it needs none.
// A GitHub Actions job shares all of /tmp instead.
func (w *worker) tempDir(a *wire.Assignment) string {
	proxied := a.Step.Docker == ci.DockerHost || a.Step.Docker == ci.DockerPrivate
	if !proxied || a.Step.Build != nil || a.Step.HasJobMachine() {
		return ""
	}
	return filepath.Join(w.dir(), "tmp")
}

// createTempDir creates that directory. In a container, it is writable for any user.
func (w *worker) createTempDir(a *wire.Assignment) error {
	dir := w.tempDir(a)
	if dir == "" {
		return nil
	}
	err := os.MkdirAll(dir, 0o755)
	if err == nil && w.executor() == ci.ExecutorDocker {
		err = os.Chmod(dir, 0o777|os.ModeSticky)
	}
	if err != nil {
		return fmt.Errorf("cannot create the step's temporary directory: %w", err)
	}
	return nil
}

// useTempDir makes that directory the step's TMPDIR, unless the workflow or the agent's step_env sets one.
func (w *worker) useTempDir(a *wire.Assignment, spec *runtime.Spec) {
	dir := w.tempDir(a)
	// The host's engine sees a process's usual temporary directory, and confineTry must not change that.
	keepsOwn := a.Try && w.executor() == ci.ExecutorProcess && UsesHostEngine(a)
	if dir == "" || keepsOwn {
		return
	}
	if w.executor() == ci.ExecutorDocker {
		spec.Mounts = append(spec.Mounts, runtime.Mount{Source: dir, Target: tempTarget})
		dir = tempTarget
	}
	if !slices.ContainsFunc(spec.Env, func(variable string) bool { return strings.HasPrefix(variable, "TMPDIR=") }) {
		spec.Env = append(spec.Env, "TMPDIR="+dir)
	}
}

// dockerPaths returns the paths that the step's Docker socket translates. It returns nil for a step
// that needs no tempDir, other than a GitHub Actions job.
func (w *worker) dockerPaths(e *Entry) *DockerPaths {
	if e.Assignment.Step.HasJobMachine() {
		return &DockerPaths{Mounts: w.actionsPaths(e)}
	}
	temp := w.tempDir(&e.Assignment)
	if temp == "" {
		return nil
	}
	paths := &DockerPaths{
		Mounts: map[string]string{e.Workspace.Dir: e.Workspace.Dir, seenAt(e): e.Workspace.Dir, w.reportDir(): w.reportDir()},
		Links:  map[string]string{},
	}
	caches := paths.Links
	if executorOf(&e.Assignment.Step) == ci.ExecutorDocker {
		paths.Mounts[tempTarget] = temp
		caches = paths.Mounts
	}
	for _, c := range e.Caches {
		if !c.Moved {
			caches[filepath.Clean(cacheTarget(e, c))] = c.Source
		}
		if !c.Moved && inWorkspace(c) {
			caches[filepath.Join(seenAt(e), c.Target)] = c.Source
		}
	}
	return paths
}
