package promotion

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Pipeline is the delivery state of a service across environments. Sandboxes have no part in it.
type Pipeline struct {
	Service string
	Tenant  ci.TenantID
	Version uint64
	// Rules is the service file of the protected branch. Its gates also hold for releases with another file.
	Rules *Rules `json:",omitempty"`
	// Built lists the IDs of the releases that move through the pipeline automatically, oldest first.
	Built  []string         `json:",omitempty"`
	Stages map[string]Stage `json:",omitempty"` // by environment
	Blocks []Block          `json:",omitempty"`
	// Source is the link that the service belongs to. Read it with state.View.SourceOf.
	Source *Binding `json:",omitempty"`
}

// Rules is a service file that the server read from a protected ref.
type Rules struct {
	File          service.File
	Repo          ci.RepoID
	Source        ci.Source
	Run           ci.RunID `json:",omitempty"` // orders the versions
	DefaultBranch bool     `json:",omitempty"`
}

// Stage is the delivery state of a service in one environment.
type Stage struct {
	// Offered is the highest release number that the pipeline has requested or that has started here.
	Offered int `json:",omitempty"`
	// Hold says why automatic promotion is paused.
	Hold     string     `json:",omitempty"`
	Verified []Verified `json:",omitempty"` // oldest first
	// Live is when the latest change completed its rollout. It is zero once that change has counted as a failure.
	Live time.Time `json:",omitzero"`
	// FailedAt is when the failure began that the environment has not recovered from.
	FailedAt time.Time `json:",omitzero"`
	// WorkflowSecrets names the environment's secrets that the service's deployment and verification workflows have used.
	WorkflowSecrets []string `json:",omitempty"`
	// Unoffered has the numbers below Offered that the pipeline may still request, because the later releases lack their commits.
	Unoffered []int    `json:",omitempty"`
	Handover  Handover `json:",omitzero"`
}

// Handover is the move of a renamed service's data and host names in one environment.
// The stages of both names have it until it is done, and then only that of the new name.
type Handover struct {
	From, To string
	Done     bool `json:",omitempty"`
}

// Verified records that a release passed verification. Until is when another release replaced it.
type Verified struct {
	Release string
	// At is when the soak time began. It moves forward by the time that does not count.
	At    time.Time
	Until time.Time `json:",omitzero"`
	// Idle is set until an instance of the release has been healthy. Such a release is a
	// rollback target, but no later environment accepts it.
	Idle bool `json:",omitempty"`
	// Paused is since when the release has had no healthy instance.
	Paused time.Time `json:",omitzero"`
	// Crashed is set if a crash has restarted the soak time.
	Crashed bool `json:",omitempty"`
}

// Awaits reports whether the pipeline may still request the release with a number.
func (s Stage) Awaits(number int) bool {
	return number > s.Offered || slices.Contains(s.Unoffered, number)
}

// Proven reports whether a release is verified here and has run, so that later environments accept it.
func (s Stage) Proven(release string) bool {
	v, ok := s.Verification(release)
	return ok && !v.Idle
}

// Verification returns the record of a release, if it is verified here.
func (s Stage) Verification(release string) (Verified, bool) {
	for _, v := range s.Verified {
		if v.Release == release {
			return v, true
		}
	}
	return Verified{}, false
}

// Block stops a release, and any other release of the same digest in its tenant, from being deployed.
type Block struct {
	Release string // ID
	Reason  string
	By      ci.Actor
	At      time.Time
	// Role is the role that By had, which lifting the block needs. Older blocks have none.
	Role ci.Role `json:",omitempty"`
}

// Build is a passing protected run that may produce a release. The row stays, with an
// Error, until a later run of the same workflow file has been processed.
type Build struct {
	Repo   ci.RepoID
	File   string
	Run    ci.RunID
	Tenant ci.TenantID
	Commit string
	Error  string `json:",omitempty"`
	At     time.Time
	Queued ci.ClusterTime
}

// MetricsDays is how many days of delivery metrics are retained.
const MetricsDays = 400

// Day holds the delivery metrics of a service in one environment for one UTC day.
type Day struct {
	Key  service.Key
	Date string // as time.DateOnly
	// Changes counts completed rollouts other than rollbacks. Deployments counts those that
	// succeeded, and Failures those that failed verification, were rolled back or were blocked.
	Changes     int `json:",omitempty"`
	Deployments int `json:",omitempty"`
	Failures    int `json:",omitempty"`
	// LeadTimes and Recoveries hold the day's latest samples.
	LeadTimes  []time.Duration `json:",omitempty"`
	Recoveries []time.Duration `json:",omitempty"`
	Created    ci.ClusterTime
}
