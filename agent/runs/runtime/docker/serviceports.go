package docker

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// labelPorts holds the ports of a step's service as LOCAL:CONTAINER, separated by spaces. The label outlasts a restart of the agent.
const labelPorts = "io.slipway.step-service-ports"

func portsLabel(ports []ci.ServicePort) string {
	var pairs []string
	for _, p := range ports {
		pairs = append(pairs, fmt.Sprintf("%d:%d", p.Local, p.Container))
	}
	return strings.Join(pairs, " ")
}

// writePorts tells the step's init where to forward the ports of its services, which have addresses once they run.
func (r *Runtime) writePorts(ctx context.Context, h runtime.Handle) error {
	if !h.Services {
		return nil
	}
	services, err := r.api().ContainerList(ctx, container.ListOptions{Filters: r.agentFilter(labelPorts, LabelAttempt+"="+string(h.Attempt))})
	if err != nil {
		return infra(err, "find the addresses of the step's services")
	}
	var lines strings.Builder
	for _, c := range services {
		endpoint := c.NetworkSettings.Networks[attemptNetwork(h.Attempt)]
		if endpoint == nil || endpoint.IPAddress == "" { // it has just exited
			continue
		}
		for pair := range strings.FieldsSeq(c.Labels[labelPorts]) {
			local, remote, _ := strings.Cut(pair, ":")
			fmt.Fprintf(&lines, "%s %s:%s\n", local, endpoint.IPAddress, remote)
		}
	}
	if lines.Len() == 0 {
		return nil
	}
	if h.Record == "" {
		return errPortsNeedInit
	}
	path := filepath.Join(h.Record, stepinit.PortsFile)
	err = os.WriteFile(path, []byte(lines.String()), 0o644)
	if err == nil {
		err = os.Chmod(path, 0o644) // the init runs as the image's user, whatever the agent's umask
	}
	if err != nil {
		return infra(err, "forward the ports of the step's services")
	}
	return nil
}

var errPortsNeedInit = unready("a service's ports need slipway-init, which this container cannot have; connect to the service's id instead")

// forwardsPorts reports whether writePorts has found any.
func forwardsPorts(h runtime.Handle) bool {
	_, err := os.Stat(filepath.Join(h.Record, stepinit.PortsFile))
	return err == nil
}
