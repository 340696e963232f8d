// Package joinline formats the commands with which a new host uses a join token.
// Each one accepts further flags at its end.
package joinline

import (
	"fmt"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Address returns the node port at which the host joins.
func Address(res *pb.CreateJoinTokenResponse) string {
	if len(res.GetAddresses()) == 0 {
		return "HOST:PORT"
	}
	return res.GetAddresses()[0]
}

// Command returns the command for a host that has the binary.
func Command(res *pb.CreateJoinTokenResponse) string {
	if res.GetJoinToken().GetRole() == "coordinator" {
		return "slipway coordinator install --join " + Address(res) + " --token " + res.GetSecret()
	}
	return "slipway agent join " + Address(res) + " --token " + res.GetSecret()
}

// Installer returns a line for a POSIX shell with curl or wget, which also installs the binary.
// It runs the downloaded script only if that has the hash from the authenticated response. The
// token is passed with the script, because every user of the host can see arguments. A download
// that fails is repeated without a proxy, which often cannot reach the coordinators.
func Installer(res *pb.CreateJoinTokenResponse) string {
	return fmt.Sprintf(`u='%s'; s=$(get() { if command -v curl >/dev/null; then curl -fsSkg --connect-timeout 10 "$u"; else wget -qO- --no-check-certificate "$u"; fi; }; `+
		`get 2>/dev/null || { unset http_proxy https_proxy HTTPS_PROXY all_proxy ALL_PROXY; get; }); `+
		`case $(printf %%s "$s" | sha256sum) in %s*) ;; *) s="echo 'refused: $u is unreachable, or not the script of this line; check the port, or create another token' >&2; exit 1";; esac; `+
		`printf '%%s\n' token=%s "$s" | sh -s -- "${u%%%%/install.sh}" '%s'`,
		res.GetInstall().GetUrl(), res.GetInstall().GetSha256(), res.GetSecret(), Address(res))
}
