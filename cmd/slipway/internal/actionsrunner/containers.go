package actionsrunner

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kballard/go-shellquote"
	"github.com/nektos/act/pkg/container"
	"gopkg.in/yaml.v3"

	"github.com/slipway-ci/slipway/internal/retry"
)

// The directories that GitHub gives containers.
const (
	actionWorkspace = "/github/workspace"
	containerHome   = "/github/home"
	dockerSocket    = "/var/run/docker.sock"
)

const healthInterval = 200 * time.Millisecond

// containerSpec is the job's container or one of its services.
type containerSpec struct {
	Image               string
	Credentials         *struct{ Username, Password string }
	Env                 map[string]string
	Ports, Volumes      []string
	Options             string
	Command, Entrypoint string
}

// UnmarshalYAML accepts an image in place of the mapping.
func (s *containerSpec) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode {
		return n.Decode(&s.Image)
	}
	type fields containerSpec
	return n.Decode((*fields)(s))
}

// containerState is the engine's description of a container.
type containerState struct {
	ID     string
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
	body := j.definition.body
	if err := errors.Join(j.section(ctx, body, "container", &main), j.section(ctx, body, "services", &services)); err != nil {
		return err
	}
	maps.DeleteFunc(services, func(_ string, s containerSpec) bool { return s.Image == "" }) // as on GitHub
	if main.Image == "" && len(services) == 0 {
		return nil
	}
	j.log.begin("Initialize containers", false)
	err := j.provideNetwork(ctx)
	if err != nil {
		return fmt.Errorf("cannot create the job's network: %w", err)
	}
	j.services = slices.Sorted(maps.Keys(services))
	for _, name := range j.services {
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
	for _, name := range j.services {
		state, err := j.awaitHealth(ctx, name)
		if err != nil {
			return fmt.Errorf("service %s did not become healthy: %w", name, err)
		}
		described[name] = j.describe(state)
	}
	j.contexts.Job["services"] = described
	if main.Image == "" {
		j.contexts.Job["container"] = map[string]any{"network": j.network}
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
	return container.NewDockerNetworkCreateExecutor(j.network)(ctx)
}

// create pulls the image of s and creates a container. It completes input from s.
func (j *job) create(ctx context.Context, s containerSpec, input *container.NewContainerInput) (container.ExecutionsEnvironment, error) {
	input.Image = j.localImages(strings.TrimPrefix(unescape(s.Image), "docker://"))
	input.NetworkMode = j.network
	input.Stdout, input.Stderr = io.Discard, io.Discard
	if c := s.Credentials; c != nil {
		if (c.Username == "") != (c.Password == "") {
			return nil, errors.New("credentials needs both username and password; is a secret missing?")
		}
		input.Username, input.Password = unescape(c.Username), unescape(c.Password)
	}
	for name, value := range s.Env {
		input.Env = append(input.Env, name+"="+unescape(value))
	}
	var flags []string
	for _, port := range s.Ports {
		flags = append(flags, "--publish", port)
	}
	for _, volume := range s.Volumes {
		flags = append(flags, "--volume", volume)
	}
	input.Options = unescape(strings.TrimSpace(shellquote.Join(flags...) + " " + s.Options))
	c := container.NewContainer(input)
	// A job on another host may have moved a tag of the cluster's registry.
	if err := c.Pull(strings.HasPrefix(input.Image, j.registryPrefix()))(ctx); err != nil {
		return nil, fmt.Errorf("cannot pull %s: %w", input.Image, err)
	}
	return c, c.Create(nil, nil)(ctx)
}

func (j *job) startService(ctx context.Context, name string, s containerSpec) (err error) {
	j.log.say("Starting service %s from %s", name, unescape(s.Image))
	input := &container.NewContainerInput{Name: j.containerName("-" + name), NetworkAliases: []string{name}}
	if input.Cmd, err = shellquote.Split(unescape(s.Command)); err != nil {
		return fmt.Errorf("command: %w", err)
	}
	if s.Entrypoint != "" {
		input.Entrypoint = []string{unescape(s.Entrypoint)}
	}
	if _, err := j.create(ctx, s, input); err != nil {
		return err
	}
	// act's Start would also run commands in the container.
	_, err = j.engine.call(ctx, http.MethodPost, "/containers/"+input.Name+"/start")
	return err
}

func (j *job) inspect(ctx context.Context, name string) (state containerState, err error) {
	data, err := j.engine.call(ctx, http.MethodGet, "/containers/"+name+"/json")
	if err == nil {
		err = json.Unmarshal(data, &state)
	}
	return state, err
}

// awaitHealth waits for a service's health check, if it has one.
func (j *job) awaitHealth(ctx context.Context, service string) (containerState, error) {
	for {
		state, err := j.inspect(ctx, j.containerName("-"+service))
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
	const headerSize = 8 // of a frame: the stream, three zeros and the length
	for _, name := range j.services {
		data, err := j.engine.call(ctx, http.MethodGet, "/containers/"+j.containerName("-"+name)+"/logs?stdout=1&stderr=1&tail=200")
		if err != nil || len(data) == 0 {
			continue
		}
		var text []byte
		for len(data) >= headerSize && data[1] == 0 {
			end := min(len(data), headerSize+int(binary.BigEndian.Uint32(data[4:])))
			text, data = append(text, data[headerSize:end]...), data[end:]
		}
		j.log.begin("Log of service "+name, false)
		j.log.say("%s", strings.TrimRight(string(text)+string(data), "\n")) // a terminal's output has no frames
	}
}

// binds returns the mounts of the job's container and of Docker actions.
func (j *job) binds() []string {
	binds := []string{j.Dir + ":" + j.Dir, dockerSocket + ":" + dockerSocket, j.path(homeDir) + ":" + containerHome}
	if dir := j.local.env["SLIPWAY_WORKSPACE"]; dir != "" && dir != j.Dir { // containers inherit the variable
		binds = append(binds, j.Dir+":"+dir)
	}
	return binds
}

// containerVariables returns the variables that containers inherit from the step.
func (j *job) containerVariables() map[string]string {
	env := map[string]string{"HOME": containerHome, "RUNNER_TOOL_CACHE": j.path(toolDir)}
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

// patchAction completes the container that act creates for a Docker action.
func (j *job) patchAction(c *containerConfig) error {
	if err := j.machine.takeFault(); err != nil {
		return err
	}
	step := map[string]string{}
	for _, variable := range c.Env {
		name, value, _ := strings.Cut(variable, "=")
		step[name] = value
	}
	maps.Copy(step, j.state.variables())
	delete(step, "RUNNER_TOOL_CACHE") // act's volume
	env := j.containerVariables()
	maps.Copy(env, j.environment(step))
	c.Env = nil
	for name, value := range env {
		c.Env = append(c.Env, name+"="+value)
	}
	for _, args := range [][]string{c.Cmd, c.Entrypoint} {
		for i := range args {
			args[i] = unescape(args[i])
		}
	}
	c.HostConfig.Binds = append(j.binds(), j.machine.Path+":"+actionWorkspace)
	c.HostConfig.NetworkMode = cmp.Or(j.network, "default")
	return nil
}
