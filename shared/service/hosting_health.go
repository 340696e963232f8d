package service

import (
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Outage says how much of a service is unavailable.
type Outage string

// The outages, from least to most severe.
const (
	OutageNone     Outage = ""
	OutageDegraded Outage = "degraded"
	OutageDown     Outage = "down"
)

// Exceeds reports whether o is more severe than other.
func (o Outage) Exceeds(other Outage) bool {
	return o != other && (o == OutageDown || other == OutageNone)
}

// ReportedHealth is what the latest health event of a service has said.
type ReportedHealth struct {
	Outage Outage         `json:",omitempty"`
	Since  ci.ClusterTime `json:",omitempty"`
	// Relapses counts how often in a row the service has become worse soon after an event.
	Relapses int `json:",omitempty"`
}

// FailingRequests is the leader's finding that too many requests of a service fail.
type FailingRequests struct {
	Percent int // from 1 to 100
	// Deployment is the one that served when Percent was measured.
	Deployment int
	Since      time.Time
}

// String returns a text such as "35% of requests are failing".
func (f *FailingRequests) String() string {
	return fmt.Sprintf("%d%% of requests are failing", f.Percent)
}
