// Package clusterid binds a coordinator's configuration to one cluster, so that a host with an empty or
// wrong data directory does not start as another cluster.
package clusterid

import "github.com/slipway-ci/slipway/shared/ci"

// InstallerHeader begins every configuration file that the installer has written, also in releases without
// cluster_id. Check relies on it, so it must not change.
const InstallerHeader = "# Written by `slipway coordinator install`."

// Host is what a coordinator's host knows about its cluster. An empty ID is unknown.
type Host struct {
	Configured string // cluster_id
	Learned    string // from the Record in the bucket
	// Installed is set if the installer wrote the configuration. The installer also created the secret.
	Installed bool
	Found     string // the cluster of the secret; empty if there is none
	Secret    string // where the secret is or should be, for messages
}

const (
	lostRemedy = "mount its data volume, or check data_dir and secret_file; if the data is lost, join the cluster again " +
		"with a token from `slipway cluster token create`, or restore a backup (see `slipway docs operate/cluster#cluster-identity`)"
	createRemedy = "; to create another cluster instead, "
)

// Check returns ci.Conflict if the host would start as another cluster than its own. If it returns nil for a
// host without a secret, that host may create a cluster.
//
// A secret outranks Learned and Installed: only an explicit command puts one there.
func (h Host) Check() error {
	switch {
	case h.Found != "" && h.Configured != "" && h.Found != h.Configured:
		return ci.FieldErrorf(ci.Conflict, "cluster_id",
			"this coordinator belongs to cluster %s, but %s is of cluster %s: use that cluster's data volume, secret or join token, or correct cluster_id",
			h.Configured, h.Secret, h.Found)
	case h.Found != "":
		return nil
	case h.Configured != "":
		return ci.FieldErrorf(ci.Conflict, "cluster_id", "this coordinator belongs to cluster %s, but %s is missing: %s%sremove cluster_id and run `slipway cluster init --secret %[2]s`",
			h.Configured, h.Secret, lostRemedy, createRemedy)
	case h.Learned != "":
		return ci.FieldErrorf(ci.Conflict, "cluster_id", "the bucket records that this coordinator belongs to cluster %s, but %s is missing: %s%srun `slipway cluster init --secret %[2]s`",
			h.Learned, h.Secret, lostRemedy, createRemedy)
	case h.Installed:
		return ci.FieldErrorf(ci.Conflict, "cluster_id", "this coordinator was installed with the cluster secret %s, which is missing: %s%srun `slipway cluster init --secret %[1]s`",
			h.Secret, lostRemedy, createRemedy)
	}
	return nil
}
