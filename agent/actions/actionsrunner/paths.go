package actionsrunner

import (
	"strings"

	"github.com/slipway-ci/slipway/agent/actions/actionsjob"
)

// The directories that GitHub gives containers.
const (
	actionWorkspace = "/github/workspace"
	containerHome   = "/github/home"
	containerEvent  = "/github/workflow"
	containerTools  = "/__t"
	dockerSocket    = "/var/run/docker.sock"
)

// pathMap lists the directories of the job that a container mounts, the most specific first.
// The empty map is that of a process outside containers.
type pathMap []struct{ host, container string }

// containerPaths returns the map of the job's `container`.
func (j *job) containerPaths() pathMap {
	return pathMap{
		{j.path(eventDir), containerEvent},
		{j.path(homeDir), containerHome},
		{j.path(toolDir), containerTools},
		{j.Dir, actionsjob.ContainerDir},
	}
}

// actionPaths returns the map of a Docker action.
func (j *job) actionPaths() pathMap {
	return pathMap{
		{j.workspace, actionWorkspace},
		{j.path(commandsDir), "/github/file_commands"},
		{j.path(eventDir), containerEvent},
		{j.path(homeDir), containerHome},
		{j.path(tempDir), "/github/runner_temp"},
	}
}

// binds returns the mounts of a container. The job's own paths work there too, as in an argument that is not translated.
func (j *job) binds(paths pathMap) []string {
	binds := []string{j.Dir + ":" + j.Dir, dockerSocket + ":" + dockerSocket}
	for _, p := range paths {
		binds = append(binds, p.host+":"+p.container)
	}
	if dir := j.local.env["SLIPWAY_WORKSPACE"]; dir != "" && dir != j.Dir { // containers inherit the variable
		binds = append(binds, j.Dir+":"+dir)
	}
	return binds
}

// toContainer translates a value that starts with one of the directories. As on GitHub, a path later in a value stays.
func (m pathMap) toContainer(value string) string {
	for _, p := range m {
		if strings.HasPrefix(value+"/", p.host+"/") {
			return p.container + value[len(p.host):]
		}
	}
	return value
}

// toHost reverses toContainer.
func (m pathMap) toHost(value string) string {
	for _, p := range m {
		if strings.HasPrefix(value+"/", p.container+"/") {
			return p.host + value[len(p.container):]
		}
	}
	return value
}

// variables returns a copy of env with toContainer applied to each value.
func (m pathMap) variables(env map[string]string) map[string]string {
	translated := make(map[string]string, len(env))
	for name, value := range env {
		translated[name] = m.toContainer(value)
	}
	return translated
}
