package supervisor

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// secretsTarget and dockerConfigTarget are where a container finds its secret files and
	// its registry logins.
	secretsTarget      = "/.slipway/secrets"
	dockerConfigTarget = "/.slipway/docker"
	// maxVariable is the kernel's limit for one NAME=value, less its terminator.
	maxVariable = 128<<10 - 1
	// hubConfigKey is how Docker's configuration names Docker Hub.
	hubConfigKey = "https://index.docker.io/v1/"
)

// secretsDir holds the plaintext of one attempt. Only the agent's user may enter it; a
// container gets single entries of it as mounts.
//
//	env                 variables, which the init adds to the command's environment
//	files/NAME          a secret or ID token whose path is in the variable NAME
//	docker/config.json  registry logins; the step's DOCKER_CONFIG
//	docker/buildx/      the default configuration of Buildx's builders, on a private engine
//	registry/config.json  the same with the cluster's registry, for a step with the host's engine
//	build/job.json      the input of a build step's builder
//	actions/job.json    the input of a GitHub Actions job's runner
//	runner/             the configuration and credential of a forge's runner
//	ports/ports.sock    the socket of that runner, on the host's engine
//	logins.json         the registry logins, for masking after a restart; never mounted
//	git/                SSH keys, during the checkout only; never mounted
type secretsDir string

func (w *worker) secretsDir() secretsDir { return secretsDir(w.sup.deps.SecretsPrefix + string(w.id)) }

func (d secretsDir) git() string { return filepath.Join(string(d), "git") }

// delivery holds the variables and mounts through which a step receives its credentials.
type delivery struct {
	paths    map[string]string // variables that hold the path of a file or directory
	envFile  string
	mounts   []runtime.Mount
	readable []string // directories that the image's user must be able to read
}

// deliver writes the credentials of a step into the directory.
func (d secretsDir) deliver(step *ci.Step, creds *ci.Credentials) (delivery, error) {
	out := delivery{paths: map[string]string{}}
	env, files, err := splitValues(step, creds)
	if err != nil {
		return out, err
	}
	// share writes files into a subdirectory and returns its path as the step sees it.
	share := func(name, target string, readOnly bool, files map[string][]byte) (string, error) {
		dir := filepath.Join(string(d), name)
		if err := writePrivate(dir, files); err != nil || executorOf(step) != ci.ExecutorDocker {
			return dir, err
		}
		out.mounts = append(out.mounts, runtime.Mount{Source: dir, Target: target, ReadOnly: readOnly})
		out.readable = append(out.readable, dir)
		return target, nil
	}
	if len(env) > 0 {
		out.envFile = filepath.Join(string(d), "env")
		if err := writePrivate(string(d), nil); err != nil {
			return out, err
		}
		if err := stepinit.WriteEnv(out.envFile, env); err != nil {
			return out, err
		}
	}
	if len(files) > 0 {
		dir, err := share("files", secretsTarget, true, files)
		if err != nil {
			return out, err
		}
		for name := range files {
			out.paths[name] = filepath.Join(dir, name)
		}
	}
	if len(step.RegistryAuth) > 0 || startsLoggedIn(step) {
		// The Docker CLI and buildx write there. Other steps must not fill the host's memory.
		readOnly := !step.Docker.Reaches() && step.Docker != ci.DockerPrivate
		out.paths["DOCKER_CONFIG"], err = share("docker", dockerConfigTarget, readOnly, map[string][]byte{"config.json": dockerConfig(creds.Registries)})
	}
	if err == nil && step.Docker == ci.DockerPrivate {
		buildx := filepath.Join(string(d), "docker", mirrorref.BuildxDir)
		err = writePrivate(buildx, map[string][]byte{mirrorref.BuildKitFile: []byte(mirrorref.BuildKitConfig)})
	}
	return out, err
}

// splitValues separates a step's values into variables (NAME=value) and files by variable name.
func splitValues(step *ci.Step, creds *ci.Credentials) (env []string, files map[string][]byte, err error) {
	files = map[string][]byte{}
	add := func(what, name string, value []byte, file bool) {
		var why string
		switch {
		case name == "" || name[0] == '.' || strings.ContainsAny(name, "/=\x00"):
			why = "that is not a variable name"
		case file:
			files[name] = value
		case bytes.IndexByte(value, 0) >= 0:
			why = "it contains a NUL byte; deliver it as a file"
		case len(name)+1+len(value) > maxVariable:
			why = "it is larger than 128 KiB; deliver it as a file"
		default:
			env = append(env, name+"="+string(value))
		}
		if why != "" {
			err = errors.Join(err, fmt.Errorf("cannot put %s into the variable %q: %s", what, name, why))
		}
	}
	for _, ref := range step.Secrets {
		add("secret "+ref.Name, ref.Env, creds.Secrets[ref.Name], ref.File)
	}
	for _, token := range step.IDTokens {
		add("an ID token", token.Env, []byte(creds.IDTokens[token.Env]), token.File)
	}
	return env, files, withReason(ci.ReasonSecretMissing, err)
}

func writePrivate(dir string, files map[string][]byte) error {
	err := os.MkdirAll(dir, 0o700)
	for name, data := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
	if err != nil {
		return fmt.Errorf("cannot write the step's secrets: %w", err)
	}
	return nil
}

// dockerConfig renders logins as the config.json that `docker login` would write.
func dockerConfig(logins []ci.RegistryLogin) []byte {
	auths := map[string]map[string]string{}
	for _, l := range logins {
		key := l.Registry
		if key == "docker.io" {
			key = hubConfigKey
		}
		if auths[key] == nil { // the first login for a registry counts, as for pulls
			auths[key] = map[string]string{"auth": base64.StdEncoding.EncodeToString([]byte(l.Username + ":" + l.Password))}
		}
	}
	data, _ := json.Marshal(map[string]any{"auths": auths}) // strings always encode
	return data
}

// apply adds the delivery to a runtime spec.
func (d delivery) apply(s *runtime.Spec) {
	s.EnvFile = d.envFile
	s.Mounts = append(s.Mounts, d.mounts...)
	s.Writable = append(s.Writable, d.readable...)
}

// dropSecrets deletes the plaintext of an attempt whose code no longer runs.
func (w *worker) dropSecrets() error {
	dir := string(w.secretsDir())
	if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return w.sup.deps.RemoveAll(dir)
}

// sweepSecrets deletes the plaintext of unknown attempts.
func (s *Supervisor) sweepSecrets() error {
	dir, prefix := filepath.Split(s.deps.SecretsPrefix)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if id, ours := strings.CutPrefix(e.Name(), prefix); ours && !s.live(ci.AttemptID(id)) {
			err = errors.Join(err, s.deps.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}
