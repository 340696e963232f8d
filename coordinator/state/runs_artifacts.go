package state

import "github.com/slipway-ci/slipway/shared/ci"

// ReleasedArtifacts returns the LOG_PATH of each attempt whose artifacts belong to a retained
// release of a tenant. They do not expire, because a promotion or rollback needs them.
func (v *View) ReleasedArtifacts(tenant ci.TenantID) map[string]bool {
	paths := map[string]bool{}
	for _, name := range v.ServiceNames(tenant) {
		for _, r := range AvailableReleases(v, name) {
			for _, in := range r.Artifacts {
				paths[in.LogPath] = true
			}
		}
	}
	return paths
}
