package docker

import (
	"context"
	"crypto/sha256"
	"fmt"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A cloud's instance metadata service gives the host's credentials to any container that asks.
// The host's firewall therefore drops the steps' TCP connections to link-local addresses.

const (
	bridgeNameOption = "com.docker.network.bridge.name"
	// attemptBridgePrefix begins the interface of each guarded attempt network, so that one rule covers all of them.
	// The engine's own names are "br-" and hexadecimal digits.
	attemptBridgePrefix = "br-sw"
	// guardInterval is how often the rules are installed again, because a reload of the firewall removes them.
	guardInterval = 5 * time.Minute
)

// guardScript adds the rules for two interface names, and deletes the rules of step networks that no longer exist.
// Docker puts no rules in front of the mangle table. DNS is exempt, because some clouds have their resolver at a link-local address.
const guardScript = `set -e
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin
match='-p tcp -m tcp ! --dport 53 -j DROP'
rule() { iptables -w 10 -t mangle "$1" PREROUTING -d 169.254.0.0/16 -i "$2" $match; }
for bridge in %s %s; do
	rule -C "$bridge" 2>/dev/null || rule -I "$bridge"
done
iptables -w 10 -t mangle -S PREROUTING | sed -n "s|^-A PREROUTING -d 169.254.0.0/16 -i \(br-[0-9a-f]*\) $match\$|\1|p" | while read -r bridge; do
	grep -q "$bridge:" /proc/net/dev || rule -D "$bridge" || true
done
`

// metadataGuard remembers the last installation of the rules.
type metadataGuard struct {
	mu     sync.Mutex
	bridge string
	at     time.Time
}

// guardMetadata installs the rules unless they are recent. A host that cannot install them, such as one with Docker Desktop, still runs steps.
func (r *Runtime) guardMetadata(ctx context.Context) {
	r.netMu.Lock()
	bridge := r.bridge
	r.netMu.Unlock()
	if !r.cfg.GuardMetadata || bridge == "" {
		return
	}
	r.guard.mu.Lock()
	defer r.guard.mu.Unlock()
	if bridge == r.guard.bridge && time.Since(r.guard.at) < guardInterval {
		return
	}
	run := r.cfg.RunAsRoot
	if run == nil {
		run = r.ConfigureHostNetwork
	}
	err := run(ctx, fmt.Sprintf(guardScript, bridge, attemptBridgePrefix+"+"))
	if ctx.Err() != nil {
		return // the next step tries again
	}
	if err != nil {
		r.cfg.Log.Warn("container steps can reach the cloud's instance metadata service; install iptables on the engine's host", "error", err)
	}
	r.guard.bridge, r.guard.at = bridge, time.Now()
}

// attemptBridgeOptions returns the driver options that put an attempt's network under the rules.
func (r *Runtime) attemptBridgeOptions(id ci.AttemptID) map[string]string {
	if !r.cfg.GuardMetadata {
		return nil
	}
	sum := sha256.Sum256([]byte(id))
	return map[string]string{bridgeNameOption: fmt.Sprintf("%s%x", attemptBridgePrefix, sum[:5])} // Linux allows 15 bytes
}
