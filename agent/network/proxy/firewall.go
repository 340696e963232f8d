package proxy

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
)

// firewallScript installs the rules for all service networks of a machine. It is
// idempotent, and the rules match nothing while there is no such network.
//
// The nat table leads peer addresses and link-local TCP to the proxy. The mangle table
// drops what is left of both; unlike the filter table, Docker puts no rules in front of
// it. DNS is exempt, because some clouds have their resolver at a link-local address.
// The filter rule lets containers reach the proxy through a firewall such as ufw.
var firewallScript = strings.NewReplacer(
	"BRIDGES", table.BridgePrefix+"+", "PEERS", table.PeerRange, "LINK_LOCAL", "169.254.0.0/16", "PORT", strconv.Itoa(peerPort),
).Replace(`set -e
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin
iptables-restore -w 10 --noflush <<RULES
*nat
:SLIPWAY - [0:0]
-A SLIPWAY -i BRIDGES -d PEERS -p tcp -j REDIRECT --to-ports PORT
-A SLIPWAY -i BRIDGES -d LINK_LOCAL -p tcp ! --dport 53 -j REDIRECT --to-ports PORT
COMMIT
*mangle
:SLIPWAY - [0:0]
-A SLIPWAY -i BRIDGES -d LINK_LOCAL -p udp --dport 53 -j RETURN
-A SLIPWAY -i BRIDGES -d LINK_LOCAL -p tcp --dport 53 -j RETURN
-A SLIPWAY -i BRIDGES -d LINK_LOCAL -j DROP
-A SLIPWAY -i BRIDGES -d PEERS -j DROP
-A SLIPWAY ! -i BRIDGES -o BRIDGES -m conntrack --ctstate NEW -j DROP
COMMIT
*filter
:SLIPWAY - [0:0]
-A SLIPWAY -i BRIDGES -p tcp --dport PORT -j ACCEPT
COMMIT
RULES
hook() { iptables -w 10 -t "$1" -C "$2" -j SLIPWAY 2>/dev/null || iptables -w 10 -t "$1" -I "$2" -j SLIPWAY; }
hook nat PREROUTING
hook mangle FORWARD
hook mangle INPUT
hook filter INPUT
`)

// RunScript runs a shell script with this process's privileges. It is Config.RunAsRoot for an agent that is root.
func RunScript(ctx context.Context, script string) error {
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", script)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}
