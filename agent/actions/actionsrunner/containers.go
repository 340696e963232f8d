package actionsrunner

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kballard/go-shellquote"

	"github.com/slipway-ci/slipway/agent/actions/jobdocker"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

const healthInterval = 200 * time.Millisecond

// containerSpec is the job's container or one of its services.
type containerSpec struct {
	Image               scalar
	Credentials         struct{ Username, Password scalar }
	Env                 map[string]scalar
	Ports, Volumes      []scalar
	Options             scalar
	Command, Entrypoint scalar
}

// UnmarshalJSON accepts an image in place of the mapping.
func (s *containerSpec) UnmarshalJSON(data []byte) error {
	if data[0] != '{' {
		return json.Unmarshal(data, &s.Image)
	}
	type fields containerSpec
	return json.Unmarshal(data, (*fields)(s))
}

// containerState is the engine's description of a container.
type containerState struct {
	ID     string
	Image  string
	Config struct{ Env []string }
	State  struct {
		Running  bool
		ExitCode int
		Health   *struct {
			Status string
			Log    []struct{ Output string }
		}
	}
	NetworkSettings struct {
		Ports map[string][]struct{ HostPort string }
	}
}

func (j *job) containerName(suffix string) string { return "job-" + string(j.Attempt) + suffix }

// startContainers starts the job's services and its container on a network of their own. The
// agent removes them with the attempt.
func (j *job) startContainers(ctx context.Context) error {
	var main containerSpec
	var services map[string]containerSpec
	scope := j.scope(ctx)
	err := errors.Join(evaluate(scope, "container", j.body.Container, &main), evaluate(scope, "services", j.body.Services, &services))
	if err != nil {
		return err
	}
	maps.DeleteFunc(services, func(_ string, s containerSpec) bool { return s.Image == "" }) // as on GitHub
	if main.Image == "" && len(services) == 0 {
		return nil
	}
	j.log.begin("Initialize containers", false)
	err = j.provideNetwork(ctx)
	if err != nil {
		return fmt.Errorf("cannot create the job's network: %w", err)
	}
	names := slices.Sorted(maps.Keys(services))
	j.exemptFromProxy(names)
	for _, name := range names {
		if err := j.startService(ctx, name, services[name]); err != nil {
			return fmt.Errorf("cannot start service %s: %w", name, err)
		}
	}
	if main.Image != "" {
		if err := j.startJobContainer(ctx, main); err != nil {
			return fmt.Errorf("cannot start the job's container: %w", err)
		}
	}
	described := map[string]any{}
	for _, name := range names {
		state, err := j.awaitHealth(ctx, name)
		if err != nil {
			return fmt.Errorf("service %s did not become healthy: %w", name, err)
		}
		err = j.tools.addService(name, state.Image, services[name])
		if err != nil {
			return err
		}
		described[name] = j.describe(state)
	}
	j.jobContext["services"] = described
	if main.Image == "" {
		j.jobContext["container"] = map[string]any{"network": j.network}
	}
	return nil
}

// provideNetwork sets the job's network. On the host's engine, the agent has created it.
func (j *job) provideNetwork(ctx context.Context) error {
	if j.HostEngine != nil {
		j.network = j.HostEngine.Network
		return nil
	}
	j.network = j.containerName("")
	return j.engine.CreateNetwork(ctx, j.network)
}

// flags repeats a flag for each value.
func flags[Text ~string](name string, values []Text) (args []string) {
	for _, value := range values {
		if value != "" {
			args = append(args, name, string(value))
		}
	}
	return args
}

// dockerConfig returns the directory in which `docker login` stores the job's credentials.
func (j *job) dockerConfig() string {
	return cmp.Or(j.env["DOCKER_CONFIG"], j.local.env["DOCKER_CONFIG"], filepath.Join(j.local.env["HOME"], ".docker"))
}

// pullRefusal matches the errors of a registry that has answered.
var pullRefusal = lazyregexp.New(`(?i)unauthorized|denied|authentication required|not found|manifest unknown|no match`)

// pull gives the engine the image of a container. As on GitHub's new machines, a tag means its current image.
func (j *job) pull(ctx context.Context, c *jobdocker.Container, login jobdocker.Login) error {
	if c.Pull == "never" {
		return nil
	}
	// A job on another host may have moved a tag of the cluster's registry.
	always := c.Pull == "always" || strings.HasPrefix(c.Image, j.registryPrefix())
	hasCopy := !always && j.engine.HasImage(ctx, c.Image, c.Platform)
	_, checked := j.pulled.LoadOrStore(c.Image, true)
	if hasCopy && (checked || !j.engine.WasPulledBefore(ctx, c.Image, j.began, j.HostEngine == nil)) {
		return nil
	}
	j.log.say("Pulling %s", c.Image)
	login.ConfigDir = j.dockerConfig()
	warn := func(line string) { j.log.say("%s", line) }
	err := j.engine.Pull(ctx, c.Image, c.Platform, login, warn)
	switch {
	case err == nil:
		return nil
	case hasCopy && ctx.Err() == nil && !pullRefusal.MatchString(err.Error()):
		warn(mirrorref.Outdated(c.Image, "using its last known digest: "+err.Error()))
		return nil
	}
	j.pulled.Delete(c.Image)
	return fmt.Errorf("cannot pull %s: %w", c.Image, err)
}

// startContainer completes c from the flags in args and from s, starts it and returns its ID.
func (j *job) startContainer(ctx context.Context, s containerSpec, c *jobdocker.Container, args []string) (string, error) {
	c.Image = j.localImages(strings.TrimPrefix(string(s.Image), dockerScheme))
	c.Network = j.network
	login := jobdocker.Login{Username: string(s.Credentials.Username), Password: string(s.Credentials.Password)}
	if (login.Username == "") != (login.Password == "") {
		return "", errors.New("credentials needs both username and password; is a secret missing?")
	}
	args = slices.Concat(args, []string{"--env=CI=true", "--env=GITHUB_ACTIONS=true"}, flags("--publish", s.Ports), flags("--volume", s.Volumes))
	for name, value := range s.Env {
		args = append(args, "--env", name+"="+string(value))
	}
	options, err := shellquote.Split(string(s.Options))
	if err == nil {
		err = c.ApplyOptions(append(args, options...))
	}
	if err != nil {
		return "", fmt.Errorf("options: %w", err)
	}
	if err := j.pull(ctx, c, login); err != nil {
		return "", err
	}
	id, err := j.engine.Create(ctx, c)
	if err != nil {
		return "", err
	}
	return id, j.engine.Start(ctx, id)
}

func (j *job) startService(ctx context.Context, name string, s containerSpec) error {
	j.log.say("Starting service %s from %s", name, s.Image)
	cmd, err := shellquote.Split(string(s.Command))
	if err != nil {
		return fmt.Errorf("command: %w", err)
	}
	c := &jobdocker.Container{Name: j.containerName("-" + name), Aliases: []string{name}, Cmd: cmd}
	id, err := j.startContainer(ctx, s, c, slices.Concat(flags("--env", j.proxyVariables()), flags("--entrypoint", []scalar{s.Entrypoint})))
	if err == nil {
		j.services[name] = id
	}
	return err
}

func (j *job) inspect(ctx context.Context, id string) (state containerState, err error) {
	err = j.engine.Inspect(ctx, id, &state)
	return state, err
}

// awaitHealth waits for a service's health check, if it has one.
func (j *job) awaitHealth(ctx context.Context, service string) (containerState, error) {
	for {
		state, err := j.inspect(ctx, j.services[service])
		switch health := state.State.Health; {
		case err != nil || health == nil || health.Status == "healthy":
			return state, err
		case !state.State.Running:
			return state, fmt.Errorf("it exited with code %d", state.State.ExitCode)
		case health.Status == "unhealthy":
			output := ""
			if len(health.Log) > 0 {
				output = strings.TrimSpace(health.Log[len(health.Log)-1].Output)
			}
			return state, fmt.Errorf("its health check failed with %s", cmp.Or(output, "no output"))
		}
		if !retry.Pause(ctx, healthInterval) {
			return state, ctx.Err()
		}
	}
}

// describe returns a container as the job context has it.
func (j *job) describe(state containerState) map[string]any {
	ports := map[string]any{}
	for port, bindings := range state.NetworkSettings.Ports {
		if number, _, _ := strings.Cut(port, "/"); len(bindings) > 0 {
			ports[number] = bindings[0].HostPort
		}
	}
	return map[string]any{"id": state.ID, "network": j.network, "ports": ports}
}

// printServiceLogs shows the end of each service's output.
func (j *job) printServiceLogs(ctx context.Context) {
	for _, name := range slices.Sorted(maps.Keys(j.services)) {
		var text strings.Builder
		err := j.engine.Logs(ctx, j.services[name], 200, &text)
		if err != nil || text.Len() == 0 {
			continue
		}
		j.log.begin("Log of service "+name, false)
		j.log.say("%s", strings.TrimRight(text.String(), "\n"))
	}
}

// exemptFromProxy adds hosts to the job's NO_PROXY, if it has one.
func (j *job) exemptFromProxy(hosts []string) {
	for _, name := range []string{"NO_PROXY", "no_proxy"} {
		if j.local.env[name] != "" {
			j.local.env[name] = hostnet.Hosts{j.local.env[name]}.With(hosts...).String()
		}
	}
}

// proxyVariables returns the step's proxy as NAME=VALUE pairs.
func (j *job) proxyVariables() []string {
	env := maps.Clone(j.local.env)
	maps.DeleteFunc(env, func(name, _ string) bool {
		return !slices.Contains([]string{"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"}, strings.ToUpper(name))
	})
	return environ(env)
}

// containerVariables returns the variables that containers inherit from the step.
func (j *job) containerVariables() map[string]string {
	env := map[string]string{"HOME": containerHome, "CI": "true"}
	for name, value := range j.local.env {
		switch upper := strings.ToUpper(name); {
		case slices.Contains([]string{"SLIPWAY_URL", "SLIPWAY_TOKEN", "SLIPWAY_REPORT_DIR", "SLIPWAY_TOOLS"}, name):
			// Their paths exist only in the step's container.
		case strings.HasPrefix(name, "SLIPWAY"), strings.HasSuffix(upper, "_PROXY"), name == "COMPOSE_PROJECT_NAME":
			env[name] = value
		}
	}
	return env
}
