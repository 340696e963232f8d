package dockerproxy

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strconv"

	"github.com/docker/docker/api/types/filters"

	"github.com/slipway-ci/slipway/agent/actions/actionsjob"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Job describes a GitHub Actions job on the host's engine. Workflows assume a machine of their own,
// so the proxy gives the job a namespace, and keeps its ports apart from those of the host.
type Job struct {
	// Container runs the job's runner, on Network.
	Container string `json:"container"`
	Network   string `json:"network"`
	// PortsSocket is the path on the host of actionsjob.HostEngine.PortsSocket.
	PortsSocket string `json:"ports_socket"`
}

var (
	imagePrunePath = lazyregexp.New(`^(/v[0-9.]+)?/images/prune$`)
	startPath      = regexp.MustCompile(`^(/v[0-9.]+)?/containers/([^/]+)/(re)?start$`)
)

// adaptJobRequest prepares a job's start of a container. It does nothing for other steps.
func (p *Proxy) adaptJobRequest(r *http.Request) error {
	if p.cfg.Job == nil {
		return nil
	}
	start := startPath.FindStringSubmatch(r.URL.Path)
	if start == nil || r.Method != http.MethodPost {
		return nil
	}
	return p.connectToRunner(r.Context(), start[2])
}

// scopeToAttempt limits a prune to what the attempt has created.
func (p *Proxy) scopeToAttempt(r *http.Request) error {
	query := r.URL.Query()
	args, err := filters.FromJSON(query.Get("filters"))
	if err != nil {
		return ci.Errorf(ci.Invalid, "slipway: cannot read the request's filters: %w", err)
	}
	scoped := filters.NewArgs() // args is not writable if the client sent null
	for _, key := range args.Keys() {
		for _, value := range args.Get(key) {
			scoped.Add(key, value)
		}
	}
	for name, value := range p.cfg.Labels {
		scoped.Add("label", name+"="+value)
	}
	text, err := filters.ToJSON(scoped)
	query.Set("filters", text)
	r.URL.RawQuery = query.Encode()
	return err
}

// connectToRunner adds a container that publishes ports from another network, such as a Compose
// project's, to the job's network. The runner could not reach it otherwise.
func (p *Proxy) connectToRunner(ctx context.Context, id string) error {
	defer p.api.Close() // only closes idle connections
	c, err := p.api.ContainerInspect(ctx, id)
	if err != nil {
		return nil // the engine explains the problem in its answer to the start
	}
	for name, value := range p.cfg.Labels {
		if c.Config.Labels[name] != value {
			return nil
		}
	}
	publishes := len(c.HostConfig.PortBindings) > 0 || c.HostConfig.PublishAllPorts
	connected := c.NetworkSettings.Networks[p.cfg.Job.Network] != nil
	if !publishes || connected || !c.HostConfig.NetworkMode.IsUserDefined() {
		return nil
	}
	err = p.api.NetworkConnect(ctx, p.cfg.Job.Network, c.ID, nil)
	if err != nil {
		return fmt.Errorf("slipway: cannot connect the container to the job's network: %w", err)
	}
	return nil
}

// patchJobContainer makes the runner's container stand for the host of a job's container. It does
// nothing for other steps.
func (p *Proxy) patchJobContainer(ctx context.Context, o, host *object, version string) error {
	job := p.cfg.Job
	if job == nil {
		return nil
	}
	var runner struct {
		HostConfig      struct{ Ulimits []json.RawMessage }
		NetworkSettings struct {
			Networks map[string]struct{ IPAddress string }
		}
	}
	err := p.callEngine(ctx, http.MethodGet, version+"/containers/"+job.Container+"/json", nil, &runner)
	if err != nil {
		return err
	}
	limits, err := list[json.RawMessage](*host, "Ulimits")
	if err == nil && len(limits) == 0 {
		err = host.setAny("Ulimits", runner.HostConfig.Ulimits)
	}
	if err != nil {
		return err
	}
	mode, err := host.text("NetworkMode")
	if err != nil {
		return err
	}
	switch mode {
	case "host":
		return shareNetwork(o, host, job.Container)
	case "", "default", "bridge", job.Network:
		err = joinNetwork(o, host, job.Network, runner.NetworkSettings.Networks[job.Network].IPAddress)
	}
	if err != nil {
		return err
	}
	return publishAtFreePorts(o, host)
}

// shareNetwork puts a container into the runner's network namespace. It drops the settings that the
// engine ignores for the host's namespace but refuses for a container's.
func shareNetwork(o, host *object, runner string) error {
	null := json.RawMessage("null")
	o.set("ExposedPorts", null)
	o.set("NetworkingConfig", null)
	host.set("PortBindings", null)
	host.set("PublishAllPorts", null)
	return host.setAny("NetworkMode", "container:"+runner)
}

// joinNetwork replaces the default bridge with the job's network, where the runner serves the job endpoint.
func joinNetwork(o, host *object, network, runnerAddr string) error {
	config, err := o.object("NetworkingConfig")
	if err != nil {
		return err
	}
	endpoints, err := config.object("EndpointsConfig")
	if err != nil {
		return err
	}
	for i, endpoint := range endpoints {
		if endpoint.key == "default" || endpoint.key == "bridge" {
			endpoints[i].key = network
		}
	}
	err = moveLinks(host, &endpoints, network)
	if err != nil {
		return err
	}
	config.set("EndpointsConfig", endpoints.encode())
	o.set("NetworkingConfig", config.encode())
	hosts, err := list[string](*host, "ExtraHosts")
	if err != nil {
		return err
	}
	err = host.setAny("ExtraHosts", append(hosts, jobendpoint.Host+":"+runnerAddr))
	if err != nil {
		return err
	}
	return host.setAny("NetworkMode", network)
}

// moveLinks gives a container's --link entries to its endpoint. Only the default bridge reads them from HostConfig.
func moveLinks(host, endpoints *object, network string) error {
	links, err := list[string](*host, "Links")
	if err != nil || len(links) == 0 {
		return err
	}
	endpoint, err := endpoints.object(network)
	if err != nil {
		return err
	}
	err = endpoint.setAny("Links", links)
	endpoints.set(network, endpoint.encode())
	host.set("Links", json.RawMessage("null"))
	return err
}

// publishAtFreePorts moves a container's ports to free ones on the host's loopback address, and
// records the numbers that the job asked for in actionsjob.LabelPorts.
func publishAtFreePorts(o, host *object) error {
	ports, err := host.object("PortBindings")
	if err != nil {
		return err
	}
	fixed := actionsjob.FixedPorts{}
	for i, port := range ports {
		var asked []portBinding
		err := json.Unmarshal(port.value, &asked)
		if err != nil {
			return fmt.Errorf("PortBindings of %s: %w", port.key, err)
		}
		for _, binding := range asked {
			number, err := strconv.ParseUint(binding.HostPort, 10, 16)
			if err == nil && number != 0 {
				fixed[port.key] = append(fixed[port.key], uint16(number))
			}
		}
		ports[i].value = json.RawMessage(`[{"HostIp":"127.0.0.1","HostPort":""}]`)
	}
	host.set("PortBindings", ports.encode())
	labels, err := o.object("Labels")
	if err != nil {
		return err
	}
	text, _ := json.Marshal(fixed) // numbers always encode
	err = labels.setAny(actionsjob.LabelPorts, string(text))
	o.set("Labels", labels.encode())
	return err
}
