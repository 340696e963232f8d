package coordinator

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/cluster/memberhealth"
)

// hostCheckInterval is how often a coordinator checks its disk, file descriptors, certificates and scaling drivers.
const hostCheckInterval = 2 * time.Second

// watchHost keeps the report of this host current until ctx ends. Its readers must not wait for a disk that hangs.
func (c *coordinator) watchHost(ctx context.Context) error {
	check := func() {
		disk, err := memberhealth.MeasureDisk(c.cfg.raftDir())
		if err != nil {
			c.cfg.Log.Debug("the free disk space is unknown", "error", err)
		}
		c.host.Store(&memberhealth.Report{
			Disk: disk, Certificates: c.certs.Watched(time.Now()), MissingDrivers: scaling{c}.missingDrivers(), NoDescriptors: c.reserve.Exhausted(),
		})
	}
	check()
	return lifecycle.Every(ctx, hostCheckInterval, check)
}

func (c *coordinator) hostReport() memberhealth.Report {
	report := c.host.Load()
	if report == nil {
		return memberhealth.Report{}
	}
	return *report
}

// ownHealth implements consensus.Config.Health.
func (c *coordinator) ownHealth() (warnings []string, store error) {
	warnings = c.hostReport().Warnings(time.Now())
	return append(warnings, c.rateLimitWarnings()...), c.health.Problem()
}
