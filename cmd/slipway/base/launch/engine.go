package launch

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// Engine is a kind of Docker engine that .ci/lib/with-docker provides.
type Engine string

// The kinds of engine. All but SuiteEngine need root, and the downloads of `make test-images`.
const (
	SuiteEngine      Engine = ""           // the one that the test process has
	ContainerdEngine Engine = "containerd" // Debian unstable's, with the containerd image store
	ClassicEngine    Engine = "classic"    // Debian unstable's, with the overlay2 store
	Docker20Engine   Engine = "20.10"
)

// Wrap changes a command that has not started, so that it has the programs and the daemon.json of this kind.
// Use it for dockerd, and for an agent whose private engines should have the same version. The process ID stays the command's.
func (e Engine) Wrap(cmd *exec.Cmd) {
	if e == SuiteEngine {
		return
	}
	script, err := findScript(".ci/lib/with-docker")
	cmd.Err = errors.Join(cmd.Err, err)
	// The script looks for the program itself, unless it is a path. The test's HOME has the downloads.
	cmd.Args = slices.Concat([]string{script, string(e)}, cmd.Args)
	cmd.Path = script
	cache, err := os.UserCacheDir()
	cmd.Err = errors.Join(cmd.Err, err)
	cmd.Env = append(cmd.Environ(), "SLIPWAY_DOCKER_PROGRAMS="+filepath.Join(cache, "slipway", "docker"))
}

// findScript looks in the working directory and its parents.
func findScript(name string) (string, error) {
	dir, err := os.Getwd()
	for ; err == nil && dir != "/"; dir = filepath.Dir(dir) {
		path := filepath.Join(dir, name)
		_, missing := os.Stat(path)
		if missing == nil {
			return path, nil
		}
	}
	return "", errors.Join(errors.New("cannot find "+name+": run the test in a clone"), err)
}
