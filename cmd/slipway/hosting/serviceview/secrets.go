package serviceview

import (
	"fmt"
	"io"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// OutdatedSecrets prints which services run an older version of a secret, with the command that restarts each.
func OutdatedSecrets(w io.Writer, list []*pb.OutdatedSecret) {
	for _, s := range list {
		revoked := ""
		if s.GetRevoked() {
			revoked = "the revoked "
		}
		version := fmt.Sprintf("%sversion %d of %s instead of version %d", revoked, s.GetDeployedVersion(), s.GetName(), s.GetVersion())
		if s.GetDeployedVersion() == 0 {
			version = "the " + s.GetName() + " that another secret now overrides"
		}
		command := "slipway service restart " + s.GetEnvironment() + " --service " + s.GetService()
		if s.GetSandbox() != "" {
			command += " --sandbox " + s.GetSandbox()
		}
		fmt.Fprintf(w, "%s in %s still runs %s; run `%s`\n", s.GetService(), Place(s), version, command)
	}
}
