package actionsjob

// HostEngine describes a job whose containers run on the host's engine. They share a network with
// the runner, which forwards their published ports to its own localhost.
type HostEngine struct {
	// Registry is the address at which that engine reaches the cluster's registry.
	Registry string
	// Network is the attempt's Docker network.
	Network string
	// PortsSocket is where the runner serves HTTP for the step's Docker proxy. It answers any request
	// once the forwarded ports match the job's running containers.
	PortsSocket string
}

// LabelPorts is the container label that holds its FixedPorts in JSON.
const LabelPorts = "io.slipway.ports"

// FixedPorts maps a container's ports, such as 80/tcp, to the numbers that the job asked to publish
// them at. The engine publishes them at free ports instead, so that they cannot collide on the host.
type FixedPorts map[string][]uint16
