package supervisor

import (
	"path/filepath"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// apiTarget is the directory of the step API's socket inside a container.
	apiTarget    = "/.slipway"
	apiSocket    = "api.sock"
	dockerSocket = "/var/run/docker.sock"
)

// executorOf returns the step's executor. The default is docker for a step with an image, and process
// otherwise.
func executorOf(s *ci.Step) string {
	switch {
	case s.Executor != "":
		return s.Executor
	case s.Image != "":
		return ci.ExecutorDocker
	default:
		return ci.ExecutorProcess
	}
}

// reachesS3 reports whether the step gets an S3 endpoint.
func reachesS3(s *ci.Step) bool {
	return s.S3 && s.Network != ci.NetworkNone && awsIdentityVar(s) == ""
}

// apiURL returns SLIPWAY_URL for a step whose API socket is in the host directory dir.
func apiURL(executor, dir string) string {
	if dir == "" {
		return ""
	}
	if executor == ci.ExecutorDocker {
		dir = apiTarget
	}
	return "unix://" + filepath.Join(dir, apiSocket)
}

// dockerURL returns DOCKER_HOST for a process step with a Docker socket. A container needs none, because its
// socket is mounted at the default path.
func dockerURL(executor, socket string) string {
	if socket == "" || executor == ci.ExecutorDocker {
		return ""
	}
	return "unix://" + socket
}

// specOf returns the runtime spec of an attempt. The workspace and the report directory have the same paths
// in the container and on the host, so that sibling containers can mount them too.
func specOf(e *Entry, dir, reportDir string, endpoints Opened, env []string) runtime.Spec {
	a, step := &e.Assignment, &e.Assignment.Step
	docker := executorOf(step) == ci.ExecutorDocker
	s := runtime.Spec{
		Attempt: a.Attempt, Tenant: a.Tenant, Run: a.Run, Step: step.ID,
		Image: step.Image, Pull: step.Pull, User: step.User,
		Script: step.Run, Shell: step.Shell, Command: step.Command,
		Env: env, WorkDir: seenAt(e), Resources: step.Resources, StopSignal: step.CancelSignal, Network: step.Network,
		Dir:      dir,
		Mounts:   []runtime.Mount{samePathMount(e.Workspace.Dir, false), samePathMount(reportDir, false)},
		Writable: []string{e.Workspace.Dir}, Workspace: e.Workspace.Dir,

		Restricted: a.Restricted, OwnNetwork: a.Trust == ci.TrustUntrusted, Fork: a.Trust == ci.TrustUntrusted,
		ExtraHosts: jobHosts(&a.Step),
	}
	if docker && step.Run == "" && len(step.Command) == 0 {
		s.WorkDir = "" // the image's entry point expects the image's working directory
	}
	if e.Workspace.Mirror != "" {
		s.Mounts = append(s.Mounts, samePathMount(e.Workspace.Mirror, true))
	}
	for _, c := range e.Caches {
		target := cacheTarget(e, c)
		if c.Moved {
			s.Shared = append(s.Shared, target)
			continue
		}
		s.Mounts = append(s.Mounts, runtime.Mount{Source: c.Source, Target: target})
		s.Shared = append(s.Shared, c.Source)
	}
	if endpoints.Folder != "" && docker {
		// Read-only, because the directory is on an in-memory file system that the host's services share.
		s.Mounts = append(s.Mounts, runtime.Mount{Source: endpoints.Folder, Target: apiTarget, ReadOnly: true})
	}
	if endpoints.Docker != "" && docker {
		s.Mounts = append(s.Mounts, runtime.Mount{Source: endpoints.Docker, Target: dockerSocket})
		s.DockerSocket = true
	}
	if docker && step.Docker == ci.DockerRaw {
		// The coordinator assigns such a step only to a tenant with the grant.
		s.Mounts = append(s.Mounts, samePathMount(dockerSocket, false))
	}
	return s
}

// cacheTarget returns the path at which a step sees a cache. It is absolute, or begins with runtime.HomePrefix.
func cacheTarget(e *Entry, c CacheLease) string {
	dir, inHome := ci.HomePath(c.Target)
	switch {
	case inHome && executorOf(&e.Assignment.Step) == ci.ExecutorDocker:
		return runtime.HomePrefix + dir
	case filepath.IsAbs(c.Target):
		return c.Target
	default:
		return filepath.Join(e.Workspace.Dir, c.Target)
	}
}

func samePathMount(path string, readOnly bool) runtime.Mount {
	return runtime.Mount{Source: path, Target: path, ReadOnly: readOnly}
}
