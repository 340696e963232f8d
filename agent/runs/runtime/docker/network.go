package docker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"

	"github.com/slipway-ci/slipway/agent/runs/runtime/bridge"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Gateway returns the host's address on the steps' network, where endpoints for steps can listen.
// It creates the network if necessary.
func (r *Runtime) Gateway(ctx context.Context) (string, error) {
	r.netMu.Lock()
	defer r.netMu.Unlock()
	if r.gateway != "" {
		return r.gateway, nil
	}
	// Steps can reach the gateway and external hosts, but not each other.
	options, err := bridge.Options(ctx, r.api(), map[string]string{
		"com.docker.network.bridge.enable_icc": "false",
		// Docker 28 would announce a new address twice more, and a sandbox that has sent a packet is not reused.
		"com.docker.network.advertise_addr_nmsgs": "1",
	})
	var n network.Summary
	if err == nil {
		n, err = r.findNetwork(ctx)
	}
	if err == nil && n.ID == "" {
		_, err = r.api().NetworkCreate(ctx, r.cfg.Network, network.CreateOptions{
			Driver:  "bridge",
			Options: options,
			Labels:  map[string]string{LabelCluster: r.cfg.Cluster, LabelAgent: string(r.cfg.Agent)},
		})
		if err != nil && !errdefs.IsConflict(err) {
			return "", fmt.Errorf("cannot create the network %s of steps: %w", r.cfg.Network, err)
		}
		n, err = r.findNetwork(ctx)
	}
	// A network that another caller is creating is listed before it has addresses.
	pause := engineBackoff()
	for try := 0; try < 8 && err == nil && n.ID != "" && gatewayOf(n) == ""; try++ {
		if err = pause.Sleep(ctx); err == nil {
			n, err = r.findNetwork(ctx)
		}
	}
	if err != nil {
		return "", fmt.Errorf("cannot use the network %s of steps: %w", r.cfg.Network, err)
	}
	if mtu := options[bridge.MTUOption]; mtu != "" && mtu != n.Options[bridge.MTUOption] {
		r.cfg.Log.Warn("the steps' network does not have the engine's MTU, so downloads may hang; drain and stop the agent, then remove the network and its containers",
			"network", r.cfg.Network, "engine_mtu", mtu)
	}
	if r.gateway = gatewayOf(n); r.gateway != "" {
		r.bridge = fmt.Sprintf("br-%.12s", n.ID)
		return r.gateway, nil
	}
	return "", ci.Errorf(ci.Internal, "cannot use the network %s of steps: it has no gateway address; delete it: docker network rm %s",
		r.cfg.Network, r.cfg.Network)
}

// NetworkName returns the default name of the network of an agent's steps.
func NetworkName(agent ci.AgentID) string { return "slipway-" + string(agent[max(0, len(agent)-8):]) }

// MTU returns the MTU of the steps' network, or the one that it will be created with.
func (r *Runtime) MTU(ctx context.Context) (int, error) {
	n, err := r.api().NetworkInspect(ctx, r.cfg.Network, network.InspectOptions{})
	if errdefs.IsNotFound(err) {
		n.Options, err = bridge.Options(ctx, r.api(), nil)
	}
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(cmp.Or(n.Options[bridge.MTUOption], "1500"))
}

// gatewayOf returns the host's IPv4 address on a network, or "".
func gatewayOf(n network.Summary) string {
	for _, c := range n.IPAM.Config {
		if strings.Contains(c.Gateway, ".") {
			return c.Gateway
		}
	}
	return ""
}

// findNetwork returns the steps' network, or a zero value. Engines before 25 let concurrent callers
// create networks with the same name, which makes the name unusable, so it deletes all but the
// oldest.
func (r *Runtime) findNetwork(ctx context.Context) (network.Summary, error) {
	all, err := r.api().NetworkList(ctx, network.ListOptions{Filters: filters.NewArgs(filters.Arg("name", r.cfg.Network))})
	if err != nil {
		return network.Summary{}, err
	}
	// The filter also matches substrings.
	all = slices.DeleteFunc(all, func(n network.Summary) bool { return n.Name != r.cfg.Network })
	if len(all) == 0 {
		return network.Summary{}, nil
	}
	slices.SortFunc(all, func(a, b network.Summary) int {
		return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
	})
	for i, n := range all {
		if n.Labels[LabelCluster] != r.cfg.Cluster {
			return network.Summary{}, ci.Errorf(ci.Conflict, "it already exists and does not belong to this agent; configure another name")
		}
		if i > 0 {
			if err := r.api().NetworkRemove(ctx, n.ID); err != nil && !errdefs.IsNotFound(err) {
				return network.Summary{}, fmt.Errorf("cannot delete a duplicate network of that name: %w", err)
			}
		}
	}
	return all[0], nil
}

// forgetNetwork clears the cached result of Gateway.
func (r *Runtime) forgetNetwork() {
	r.netMu.Lock()
	defer r.netMu.Unlock()
	r.gateway = ""
}

// removeNetwork deletes the steps' network if this agent owns it and no container is attached.
func (r *Runtime) removeNetwork(ctx context.Context) error {
	r.forgetNetwork()
	n, err := r.findNetwork(ctx)
	if err == nil && n.ID != "" {
		n, err = r.api().NetworkInspect(ctx, n.ID, network.InspectOptions{})
	}
	if errdefs.IsNotFound(err) || err == nil && n.ID == "" {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot inspect the network %s: %w", r.cfg.Network, err)
	}
	if len(n.Containers) > 0 || n.Labels[LabelCluster] != r.cfg.Cluster || n.Labels[LabelAgent] != string(r.cfg.Agent) {
		return nil
	}
	err = r.api().NetworkRemove(ctx, n.ID)
	if err == nil || errdefs.IsNotFound(err) || strings.Contains(err.Error(), "has active endpoints") {
		return nil // deleted, or a container has attached since the check
	}
	return fmt.Errorf("cannot delete the network %s: %w", r.cfg.Network, err)
}
