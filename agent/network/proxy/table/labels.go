package table

import (
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

// Labels say what the metrics of an instance are counted under.
type Labels struct {
	Tenant     ci.TenantID
	Process    string `json:",omitempty"`
	Deployment int
	Release    string
}

// Series returns the series of an instance with these labels.
func (l Labels) Series(key service.Key, id service.InstanceID) telemetry.Series {
	return telemetry.Series{Key: key, Tenant: l.Tenant, Process: l.Process, Deployment: l.Deployment, Release: l.Release, Instance: id}
}
