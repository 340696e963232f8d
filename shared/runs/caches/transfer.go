package caches

import (
	"path"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Wanted is a version or an image that an attempt inherits.
type Wanted struct {
	Attempt       ci.AttemptID
	Name, Version string // of a ci.CacheResult
	// Image is the ID of a ci.ImageResult, and replaces the fields of a version.
	Image string `json:",omitempty"`
	// Have lists versions that the attempt's host has, the best base of a delta first.
	Have []string `json:",omitempty"`
}

// Proposal is the version that an attempt would start from if its run had no other steps.
type Proposal struct {
	Attempt ci.AttemptID
	Start   ci.CacheResult
}

// Access lets a host name, sign and encrypt the objects of a run.
type Access struct {
	Tenant ci.TenantID
	Run    ci.RunID
	Trust  ci.Trust
	Seed   []byte
	Root   string // the cluster's place in the bucket
}

// Transfer asks a host to make a version available in the bucket, or an image in the cluster's registry.
type Transfer struct {
	Access
	Name, Version string
	Image         string   `json:",omitempty"` // see Wanted
	Have          []string `json:",omitempty"` // see Wanted
}

// Location says where a version is. It is zero while the upload runs.
type Location struct {
	Object string `json:",omitempty"`
	Base   string `json:",omitempty"` // if set, the object has only what differs from this version
	Lost   string `json:",omitempty"` // why it will never be available
}

// Producer is a step that has left a version.
type Producer struct {
	Run  ci.RunID
	Step string
	// Later means the step's workspace, as far as later runs need it.
	Later bool `json:",omitempty"`
}

// Need says which steps may still start from a version. Its values are stored on agents.
type Need string

// The needs.
const (
	Pending  Need = ""         // steps of an unfinished run
	ForRetry Need = "retry"    // steps that have not passed in a failed run
	ForRerun Need = "rerun"    // steps that a user could repeat or debug
	Unneeded Need = "unneeded" // none
	Unknown  Need = "unknown"  // the run is archived
	// ForLaterRuns means the incremental steps of runs that start from this one.
	ForLaterRuns Need = "later"
)

// RetryWindow is how long the versions of a finished run are kept at most. It spans a weekend.
const RetryWindow = 72 * time.Hour

// Needs has one Verdict for each Producer.
type Needs struct {
	Verdicts []Verdict
	Draining bool // the agent that asked
}

// Verdict is the Need for a producer's versions. It has an Access if they must outlive their host.
type Verdict struct {
	Need   Need
	Access *Access `json:",omitempty"`
}

const transfersDir = "transfers/"

// TransfersOf returns the prefix of a run's transfers, below the tenant's caches. Their base names
// are like those of archives.
func TransfersOf(run ci.RunID) string { return transfersDir + string(run) + "/" }

// RunOfTransfer returns "" for an object that is no transfer.
func RunOfTransfer(object string) ci.RunID {
	parent, run := path.Split(path.Dir(object))
	if !strings.HasSuffix(parent, "/"+transfersDir) {
		return ""
	}
	return ci.RunID(run)
}
