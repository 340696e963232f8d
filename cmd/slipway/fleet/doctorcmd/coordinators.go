package doctorcmd

import (
	"context"
	"crypto/tls"
	"slices"

	"github.com/slipway-ci/slipway/cmd/slipway/fleet/doctor"
	"github.com/slipway-ci/slipway/shared/fleet/addressbook"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// savedCoordinators returns where the agent has last seen the coordinators, or else where they
// were when it got its node credentials.
func savedCoordinators(dir string, kit *join.Kit) []join.Address {
	var saved []join.Address
	for _, e := range addressbook.Open(dir, kit.Cluster).Coordinators() {
		if e.NodeID != "" {
			saved = append(saved, join.Address{NodeID: e.NodeID, Address: e.Node})
		}
	}
	if len(saved) == 0 {
		return kit.Coordinators
	}
	return saved
}

// checkCoordinators checks the connection to each coordinator. It omits an unreachable one that,
// according to the others, is no longer a member.
func checkCoordinators(ctx context.Context, saved []join.Address, cfg *tls.Config) []doctor.Finding {
	findings := make([][]doctor.Finding, len(saved))
	var members []string
	for i, c := range saved {
		findings[i] = doctor.Coordinator(ctx, c.Address, cfg)
		if doctor.Failed(findings[i]) {
			continue
		}
		ids, err := addressbook.FetchMembers(ctx, c.Address, cfg)
		if err == nil {
			members = append(members, ids...)
		}
	}
	for i, c := range saved {
		removed := len(members) > 0 && c.NodeID != "" && !slices.Contains(members, c.NodeID)
		if removed && doctor.Failed(findings[i]) {
			findings[i] = nil
		}
	}
	return slices.Concat(findings...)
}
