package instance

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/agent/runs/runtime/bridge"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// DefaultSubnets has room for 1,024 services per host, outside Docker's default pools.
var DefaultSubnets = netip.MustParsePrefix("10.212.0.0/14")

const (
	// subnetBits leaves room for service.MaxReplicas on one host.
	subnetBits = 24
	// createTries bounds the races lost to other agents on the same engine.
	createTries = 8
)

// CheckSubnets validates Config.Subnets.
func CheckSubnets(pool netip.Prefix) error {
	if !pool.Addr().Is4() || pool.Bits() < 8 || pool.Bits() > subnetBits || pool != pool.Masked() {
		return ci.FieldErrorf(ci.Invalid, "service_subnets", "invalid service_subnets %s: use an IPv4 network from /8 to /%d, such as %s", pool, subnetBits, DefaultSubnets)
	}
	return nil
}

// networks keeps one bridge network per service.
type networks struct {
	engine *engine
	pool   netip.Prefix

	mu    sync.Mutex // held during engine calls
	holds map[service.Key]int
	known atomic.Pointer[[]table.Network] // ordered by key; replaced under mu
}

func (e *engine) networkName(key service.Key) string {
	return service.DockerPrefix + e.owner + "-" + strings.ReplaceAll(key.String(), "/", ".")
}

func (n *networks) list() []table.Network {
	if all := n.known.Load(); all != nil {
		return *all
	}
	return nil
}

// replace sets the entries of a key to add.
func (n *networks) replace(key service.Key, add ...table.Network) {
	n.store(append(slices.DeleteFunc(slices.Clone(n.list()), func(t table.Network) bool { return t.Key == key }), add...))
}

func (n *networks) store(all []table.Network) {
	slices.SortFunc(all, func(a, b table.Network) int { return a.Key.Compare(b.Key) })
	n.known.Store(&all)
}

func describeNetwork(found *network.Inspect) (t table.Network, ok bool) {
	t.Key = service.ParseKey(found.Labels[labelService])
	for _, c := range found.IPAM.Config {
		if subnet, err := netip.ParsePrefix(c.Subnet); err == nil && subnet.Addr().Is4() {
			t.Subnet, t.Gateway = subnet, subnet.Addr().Next()
			return t, true
		}
	}
	return t, false
}

func (n *networks) refresh(ctx context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	found, err := n.engine.api.NetworkList(ctx, network.ListOptions{Filters: n.engine.owned()})
	if err != nil {
		return fmt.Errorf("cannot list networks: %w", err)
	}
	var all []table.Network
	for i := range found {
		if t, ok := describeNetwork(&found[i]); ok {
			all = append(all, t)
		}
	}
	n.store(all)
	return nil
}

// hold keeps prune from removing a network until release.
func (n *networks) hold(key service.Key) (release func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.holds[key]++
	return sync.OnceFunc(func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.holds[key]--; n.holds[key] == 0 {
			delete(n.holds, key)
		}
	})
}

// attachment creates a service's network unless it exists.
func (n *networks) attachment(ctx context.Context, key service.Key, peers []service.Peer) (Attachment, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	name := n.engine.networkName(key)
	found, err := n.engine.api.NetworkInspect(ctx, name, network.InspectOptions{})
	t, ok := describeNetwork(&found)
	if errdefs.IsNotFound(err) {
		t, err = n.create(ctx, key)
	} else if err == nil && (!ok || t.Key != key) {
		err = errors.New("another network has that name; remove it with `docker network rm`")
	}
	if err != nil {
		return Attachment{}, fmt.Errorf("cannot create network %s: %w", name, err)
	}
	n.replace(key, t)
	return Attachment{Network: name, Gateway: t.Gateway, ExtraHosts: table.ExtraHosts(key.Service, peers)}, nil
}

func (n *networks) create(ctx context.Context, key service.Key) (table.Network, error) {
	existing, err := n.engine.api.NetworkList(ctx, network.ListOptions{})
	if err != nil {
		return table.Network{}, err
	}
	routes, _ := os.ReadFile("/proc/net/route") // without it, only the engine's networks are avoided
	taken := parseRoutes(string(routes), n.pool)
	for i := range existing {
		if t, ok := describeNetwork(&existing[i]); ok {
			taken = append(taken, t.Subnet)
		}
	}
	name := n.engine.networkName(key)
	for try := 1; ; try++ {
		subnet, ok := freeSubnet(n.pool, taken, name)
		if !ok {
			return table.Network{}, fmt.Errorf("no /%d is free in %s; set another range as service_subnets in agent.yaml", subnetBits, n.pool)
		}
		t := table.Network{Key: key, Subnet: subnet, Gateway: subnet.Addr().Next()}
		ipv6 := false
		options, err := bridge.Options(ctx, n.engine.api, map[string]string{"com.docker.network.bridge.name": table.BridgeName(subnet)})
		if err != nil {
			return table.Network{}, err
		}
		_, err = n.engine.api.NetworkCreate(ctx, name, network.CreateOptions{
			Driver: "bridge", EnableIPv6: &ipv6, Labels: n.engine.labels(key),
			IPAM:    &network.IPAM{Config: []network.IPAMConfig{{Subnet: subnet.String(), Gateway: t.Gateway.String()}}},
			Options: options,
		})
		if errdefs.IsConflict(err) {
			return t, temporary{err} // a request of the previous agent process is completing
		}
		if err == nil || try == createTries || !strings.Contains(err.Error(), "overlap") {
			return t, err
		}
		taken = append(taken, subnet)
	}
}

// freeSubnet returns a subnet of pool that overlaps nothing in taken. The search starts at
// a position that depends on seed, so agents that share an engine rarely pick the same one.
func freeSubnet(pool netip.Prefix, taken []netip.Prefix, seed string) (netip.Prefix, bool) {
	count := uint32(1) << (subnetBits - pool.Bits())
	base, first := binary.BigEndian.Uint32(pool.Addr().AsSlice()), crc32.ChecksumIEEE([]byte(seed))
	for i := range count {
		addr, _ := netip.AddrFromSlice(binary.BigEndian.AppendUint32(nil, base+(first+i)%count<<(32-subnetBits)))
		if subnet := netip.PrefixFrom(addr, subnetBits); !slices.ContainsFunc(taken, subnet.Overlaps) {
			return subnet, true
		}
	}
	return netip.Prefix{}, false
}

// parseRoutes returns the destinations in /proc/net/route. It skips summary routes that are
// wider than the pool and lead to a router, such as the default route or a VPN's 10.0.0.0/8.
func parseRoutes(text string, pool netip.Prefix) (all []netip.Prefix) {
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) < 8 {
			continue
		}
		destination, err1 := strconv.ParseUint(f[1], 16, 32)
		mask, err2 := strconv.ParseUint(f[7], 16, 32)
		if err1 != nil || err2 != nil {
			continue // the header
		}
		addr, _ := netip.AddrFromSlice(binary.NativeEndian.AppendUint32(nil, uint32(destination)))
		route := netip.PrefixFrom(addr, bits.OnesCount32(uint32(mask)))
		if direct := f[2] == "00000000"; route.Bits() >= pool.Bits() || direct && route.Bits() >= 8 {
			all = append(all, route)
		}
	}
	return all
}

// prune removes the networks that have no instance, hold or container.
func (n *networks) prune(ctx context.Context, used func(service.Key) bool) (err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, t := range n.list() {
		if n.holds[t.Key] == 0 && !used(t.Key) {
			err = errors.Join(err, n.removeIfEmpty(ctx, t.Key))
		}
	}
	return err
}

func (n *networks) removeIfEmpty(ctx context.Context, key service.Key) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	name := n.engine.networkName(key)
	// The engine would remove the network of a step that is created and not yet started.
	users, err := n.engine.api.ContainerList(ctx, container.ListOptions{All: true, Filters: filters.NewArgs(filters.Arg("network", name))})
	if err != nil || len(users) > 0 {
		return err
	}
	if err := n.engine.api.NetworkRemove(ctx, name); err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("cannot remove network %s: %w", name, err)
	}
	n.replace(key)
	return nil
}
