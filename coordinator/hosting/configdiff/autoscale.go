package configdiff

import (
	"strconv"

	"github.com/slipway-ci/slipway/shared/service"
)

// metrics lists the settings that record or act on a service's metrics.
func (s *settings) metrics(c *service.Config) {
	if a := c.Autoscale; a.On() {
		s.number("autoscale.min", a.Min)
		s.number("autoscale.max", a.Max)
		if a.CPU > 0 {
			s.text("autoscale.cpu", strconv.Itoa(a.CPU)+"%")
		}
		s.number("autoscale.requests", a.Requests)
		s.duration("autoscale.down_after", a.DownAfter)
	}
	if u := c.Update; u.MaxErrorRate > 0 {
		action := "rollback"
		if u.ContinueIfUnknown {
			action = "continue"
		}
		s.text("update.max_error_rate", u.MaxErrorRate.String())
		s.text("update.if_unknown", action)
	}
	if c.AccessLog {
		s.text("access_log", "true")
	}
}
