package actionsrunner

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/agent/actions/actionsjob"
	"github.com/slipway-ci/slipway/agent/actions/jobdocker"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
)

// This file adds the job's registry logins to the directory that Docker would use on GitHub: the image's DOCKER_CONFIG, or ~/.docker.

// provideLogins serves the steps outside a container.
func (j *job) provideLogins() {
	delivered := j.local.env[actionsjob.LoginsVariable]
	if delivered == "" {
		return
	}
	delete(j.local.env, actionsjob.LoginsVariable)
	dir := j.dockerConfig()
	file := filepath.Join(dir, "config.json")
	own, _ := os.ReadFile(file) // most images have none
	config, err := withLogins(string(own), delivered)
	if err == nil {
		err = errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(file, config, 0o600), j.configureBuildx(dir))
	}
	if err != nil {
		j.log.say("Warning: Docker does not use %s, because the registry logins cannot be added there: %v", dir, err)
		dir = delivered
	}
	j.local.env["DOCKER_CONFIG"] = dir
}

// buildKitConfig returns the default configuration of Buildx's builders, or "". Only a private engine's containers reach the mirror.
func (j *job) buildKitConfig() string {
	if j.HostEngine != nil {
		return ""
	}
	return mirrorref.BuildKitConfig
}

// configureBuildx adds that configuration to a directory of the Docker client, unless the image has its own.
func (j *job) configureBuildx(dir string) error {
	file := filepath.Join(dir, mirrorref.BuildxDir, mirrorref.BuildKitFile)
	_, err := os.Stat(file)
	if err == nil || j.buildKitConfig() == "" {
		return nil
	}
	return errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(j.buildKitConfig()), 0o644))
}

// writeLoginsScript writes the configuration into the directory $2, where `docker login` and Buildx then work for the user $1.
const writeLoginsScript = `mkdir -p "$2" && printf %s "$CONFIG" >"$2/config.json" && chown "$1" "$2" "$2/config.json" || exit
dir=$2/` + mirrorref.BuildxDir + ` && file=$dir/` + mirrorref.BuildKitFile + `
[ -z "$BUILDKIT" ] || [ -e "$file" ] || { mkdir -p "$dir" && printf %s "$BUILDKIT" >"$file" && chown "$1" "$dir" "$file"; }`

// shareLogins serves the job's container. A directory that the workflow chooses stays unchanged, because it can be a mount.
func (j *job) shareLogins(ctx context.Context, c *jobContainer, s containerSpec, user string) error {
	if s.Env["DOCKER_CONFIG"] != "" || strings.Contains(string(s.Options), "DOCKER_CONFIG=") {
		return nil
	}
	dir := c.env["DOCKER_CONFIG"]
	var own string
	if dir == "" {
		dir = containerHome + "/.docker"
		c.env["DOCKER_CONFIG"] = dir
	} else {
		// The image need not have the file.
		own, _ = c.capture(ctx, jobdocker.Command{Cmd: []string{"tail", "-n", "+1", dir + "/config.json"}, User: "0"})
	}
	config, err := withLogins(own, j.dockerConfig())
	if err != nil {
		return err
	}
	_, err = c.capture(ctx, jobdocker.Command{
		Cmd: []string{"sh", "-c", writeLoginsScript, "sh", user, dir}, Env: []string{"CONFIG=" + string(config), "BUILDKIT=" + j.buildKitConfig()}, User: "0",
	})
	return err
}

// withLogins returns the text of a config.json, which may be empty, with the logins of the one in a directory.
func withLogins(own, dir string) ([]byte, error) {
	logins, _ := os.ReadFile(filepath.Join(dir, "config.json")) // the job may have none
	var config, added object
	err := errors.Join(json.Unmarshal([]byte(cmp.Or(own, "{}")), &config), json.Unmarshal([]byte(cmp.Or(string(logins), "{}")), &added))
	if err != nil {
		return nil, fmt.Errorf("config.json: %w", err)
	}
	auths := object{}
	for _, source := range []object{config, added} {
		entries, _ := source["auths"].(object)
		maps.Copy(auths, entries)
	}
	result := object{}
	maps.Copy(result, config)
	result["auths"] = auths
	// A credential store would hide the logins in the file.
	delete(result, "credsStore")
	return json.Marshal(result)
}
