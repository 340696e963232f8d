package docker

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/network"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/bridge"
	"github.com/slipway-ci/slipway/shared/ci"
)

// An engine's default address pools hold about 30 networks, fewer than a large host has
// attempts. Attempt networks therefore share one range, which the engine picks, so that it
// respects the operator's pools, routes and firewall rules. The engine does not allocate a
// range again while a network overlaps it.
const (
	// labelRange is the range that an attempt network's subnet is part of.
	labelRange = "io.slipway.range"
	// attemptBits gives 29 addresses: the step, its services, and containers that it starts.
	attemptBits = 27
	// networkTries bounds the subnets that are lost to other users of the engine.
	networkTries = 20
)

// attemptNetwork is the name of the network of an attempt with services.
func attemptNetwork(id ci.AttemptID) string { return runtime.AttemptNetwork(id) }

func hasAttemptNetwork(s runtime.Spec) bool { return s.OnAttemptNetwork || len(s.Services) > 0 }

// childLabels mark a container or network that is removed with the attempt.
func (r *Runtime) childLabels(s runtime.Spec) map[string]string {
	return map[string]string{
		LabelCluster: r.cfg.Cluster, LabelAgent: string(r.cfg.Agent), LabelTenant: string(s.Tenant),
		LabelRun: string(s.Run), LabelStep: s.Step, LabelAttempt: string(s.Attempt), LabelChild: "1",
	}
}

// createAttemptNetwork creates the network of an attempt unless it exists.
func (r *Runtime) createAttemptNetwork(ctx context.Context, s runtime.Spec) error {
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	select {
	case r.subnetTurn <- struct{}{}:
		defer func() { <-r.subnetTurn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	var refused []netip.Prefix
	for try := 1; ; try++ {
		all, err := r.api().NetworkList(ctx, network.ListOptions{})
		if err != nil || slices.ContainsFunc(all, func(n network.Summary) bool { return n.Name == attemptNetwork(s.Attempt) }) {
			return err
		}
		var ranges []netip.Prefix
		used := slices.Clone(refused)
		for _, n := range all {
			used = append(used, subnetsOf(n)...)
			if p, err := netip.ParsePrefix(n.Labels[labelRange]); err == nil && p.Addr().Is4() && !slices.Contains(ranges, p) {
				ranges = append(ranges, p)
			}
		}
		within, subnet := freeSubnet(ranges, used)
		if !subnet.IsValid() {
			if within, err = r.unusedRange(ctx, s, used); err != nil {
				return err
			}
			subnet = netip.PrefixFrom(within.Addr(), max(within.Bits(), attemptBits))
		}
		labels := r.childLabels(s)
		labels[labelRange] = within.String()
		_, err = r.createNetwork(ctx, s, network.CreateOptions{
			Labels: labels, Options: r.attemptBridgeOptions(s.Attempt), IPAM: &network.IPAM{Config: []network.IPAMConfig{{Subnet: subnet.String()}}},
		})
		if err == nil || try == networkTries || !errdefs.IsConflict(err) && !strings.Contains(err.Error(), "overlap") {
			return err
		}
		refused = append(refused, subnet)
	}
}

// createNetwork outlasts a canceled ctx, so that Remove finds what the engine has created.
func (r *Runtime) createNetwork(ctx context.Context, s runtime.Spec, opt network.CreateOptions) (id string, err error) {
	ctx, cancel := linger(ctx)
	defer cancel()
	opt.Driver = "bridge"
	if opt.Options, err = bridge.Options(ctx, r.api(), opt.Options); err != nil {
		return "", err
	}
	made, err := r.api().NetworkCreate(ctx, attemptNetwork(s.Attempt), opt)
	return made.ID, err
}

// unusedRange returns the range that the engine has picked last, unless a network or a route has taken it since.
func (r *Runtime) unusedRange(ctx context.Context, s runtime.Spec, used []netip.Prefix) (netip.Prefix, error) {
	key := r.engineKey("address range")
	var last netip.Prefix
	if r.probes.Load(key, &last) {
		routes, err := os.ReadFile(routesFile)
		if err == nil && !slices.ContainsFunc(slices.Concat(used, directRoutes(string(routes))), last.Overlaps) {
			return last, nil
		}
	}
	picked, err := r.newRange(ctx, s)
	if err == nil {
		r.probes.Store(key, picked)
	}
	return picked, err
}

// newRange asks the engine for an unused range, by creating a network and removing it again.
func (r *Runtime) newRange(ctx context.Context, s runtime.Spec) (netip.Prefix, error) {
	id, err := r.createNetwork(ctx, s, network.CreateOptions{Labels: r.childLabels(s)})
	if err != nil {
		return netip.Prefix{}, err
	}
	n, err := r.api().NetworkInspect(ctx, id, network.InspectOptions{})
	if err != nil {
		return netip.Prefix{}, err
	}
	subnets := subnetsOf(n)
	if len(subnets) == 0 {
		return netip.Prefix{}, fmt.Errorf("the engine gave network %s no IPv4 subnet", n.Name)
	}
	return subnets[0], r.api().NetworkRemove(ctx, id)
}

// subnetsOf returns the IPv4 subnets of a network.
func subnetsOf(n network.Summary) (subnets []netip.Prefix) {
	for _, c := range n.IPAM.Config {
		if p, err := netip.ParsePrefix(c.Subnet); err == nil && p.Addr().Is4() {
			subnets = append(subnets, p.Masked())
		}
	}
	return subnets
}

// freeSubnet returns the first subnet of the ranges that overlaps none of used, or zero values.
func freeSubnet(ranges, used []netip.Prefix) (within, subnet netip.Prefix) {
	for _, within := range ranges {
		if within.Bits() > attemptBits {
			continue
		}
		first := binary.BigEndian.Uint32(within.Masked().Addr().AsSlice())
		for i := range uint32(1) << (attemptBits - within.Bits()) {
			var addr [4]byte
			binary.BigEndian.PutUint32(addr[:], first+i<<(32-attemptBits))
			if subnet := netip.PrefixFrom(netip.AddrFrom4(addr), attemptBits); !slices.ContainsFunc(used, subnet.Overlaps) {
				return within, subnet
			}
		}
	}
	return netip.Prefix{}, netip.Prefix{}
}
