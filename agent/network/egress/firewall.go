package egress

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/service"
)

// scriptTimeout bounds one script. An agent that is not root starts a container for it.
const scriptTimeout = time.Minute

// Firewall keeps the rules of a host's service networks. They stay in the kernel when the agent
// exits. Blocked is safe for concurrent use; the caller serializes the other methods.
type Firewall struct {
	run  func(ctx context.Context, script string) error
	path string
	// networks has each subnet that may have rules. It is stored, so that a later agent removes them.
	networks map[netip.Prefix]service.Key
	// installed has the scripts that are known to be in effect.
	installed map[netip.Prefix]string

	mu      sync.Mutex
	blocked map[service.Key][]service.BlockedConnection
}

// New returns a firewall that keeps its record at path. run executes a shell script as root in the host's network namespace.
func New(path string, run func(ctx context.Context, script string) error) *Firewall {
	f := &Firewall{
		run: run, path: path, networks: map[netip.Prefix]service.Key{}, installed: map[netip.Prefix]string{},
		blocked: map[service.Key][]service.BlockedConnection{},
	}
	data, _ := os.ReadFile(path) // without it, the rules of unused networks stay until a reboot
	_ = json.Unmarshal(data, &f.networks)
	return f
}

func (f *Firewall) execute(ctx context.Context, script string) error {
	ctx, cancel := context.WithTimeout(ctx, scriptTimeout)
	defer cancel()
	return f.run(ctx, script)
}

// save may fail, because a full disk must not keep rules from being enforced.
func (f *Firewall) save() {
	data, _ := json.Marshal(f.networks) // plain data
	_ = atomicfile.Write(f.path, data, 0o600)
}

// Subnets returns the networks that may have rules.
func (f *Firewall) Subnets() []netip.Prefix {
	return slices.SortedFunc(maps.Keys(f.networks), netip.Prefix.Compare)
}

// Install returns once a network's rules are in effect.
func (f *Firewall) Install(ctx context.Context, n *Network) error {
	owner, known := f.networks[n.Subnet]
	if known && owner != n.Key { // the new service must not see what was blocked for the old one
		err := f.Remove(ctx, n.Subnet)
		if err != nil {
			return err
		}
	}
	if owner != n.Key {
		f.networks[n.Subnet] = n.Key
		f.save()
	}
	script := installScript(n)
	if f.installed[n.Subnet] == script {
		return nil
	}
	delete(f.installed, n.Subnet)
	err := f.execute(ctx, script)
	if err != nil {
		return fmt.Errorf("cannot install the egress rules of %s, which need iptables and ip6tables on this host: %w", n.Key, err)
	}
	f.installed[n.Subnet] = script
	return nil
}

// Remove deletes the rules of a network, if it has any.
func (f *Firewall) Remove(ctx context.Context, subnet netip.Prefix) error {
	key, known := f.networks[subnet]
	if !known {
		return nil
	}
	f.Collect()
	delete(f.installed, subnet)
	err := f.execute(ctx, removeScript(subnet))
	if err != nil {
		return fmt.Errorf("cannot remove the egress rules of %s: %w", key, err)
	}
	delete(f.networks, subnet)
	f.save()
	return nil
}

// Verify makes Install write all rules again unless they are still in the kernel. It reports whether they are.
func (f *Firewall) Verify(ctx context.Context) bool {
	if len(f.installed) == 0 || f.execute(ctx, checkScript(slices.Collect(maps.Keys(f.installed)))) == nil {
		return true
	}
	clear(f.installed)
	return false
}

// Collect reads what the kernel has blocked, and reports whether there is a new destination.
// Destinations outlast their network, which a job or a step may have used only briefly.
func (f *Firewall) Collect() (added bool) {
	now := time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	for subnet, key := range f.networks {
		before := f.blocked[key]
		f.blocked[key] = merge(before, readBlocked(subnet, now))
		for _, c := range f.blocked[key] {
			added = added || !slices.ContainsFunc(before, func(old service.BlockedConnection) bool { return old.To == c.To })
		}
	}
	maps.DeleteFunc(f.blocked, func(_ service.Key, list []service.BlockedConnection) bool {
		return len(list) == 0 || now.Sub(time.Unix(list[0].At, 0)) > meterLife
	})
	return added
}

// merge returns the latest destinations, newest first.
func merge(lists ...[]service.BlockedConnection) (merged []service.BlockedConnection) {
	all := slices.Concat(lists...)
	slices.SortStableFunc(all, func(a, b service.BlockedConnection) int { return cmp.Compare(b.At, a.At) })
	for _, c := range all {
		known := slices.ContainsFunc(merged, func(newer service.BlockedConnection) bool { return newer.To == c.To })
		if !known && len(merged) < service.MaxBlocked {
			merged = append(merged, c)
		}
	}
	return merged
}

// Blocked returns what Collect has found, by service.
func (f *Firewall) Blocked() (reports []service.BlockedReport) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, key := range slices.SortedFunc(maps.Keys(f.blocked), service.Key.Compare) {
		reports = append(reports, service.BlockedReport{Key: key, Connections: f.blocked[key]})
	}
	return reports
}
