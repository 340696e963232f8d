package state

import (
	"cmp"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[RecordHealth](serviceEventLevel) }

// relapseWindow is how long after a health event a change for the worse counts as a relapse.
const relapseWindow = time.Hour

var outageEvents = map[service.Outage]ci.NotifyEvent{
	service.OutageNone:     ci.NotifyServiceRecovered,
	service.OutageDegraded: ci.NotifyServiceDegraded,
	service.OutageDown:     ci.NotifyServiceDown,
}

// RecordHealth announces that a service or a database is down, degraded or has recovered. Repeating it changes nothing.
type RecordHealth struct {
	Key     service.Key
	Outage  service.Outage `json:",omitempty"`
	Message string         `json:",omitempty"`
}

// Name returns "service.health".
func (*RecordHealth) Name() string { return "service.health" }

func (o *RecordHealth) apply(x *tx) error {
	kind, known := outageEvents[o.Outage]
	if !known {
		return ci.Errorf(ci.Invalid, "unknown outage %q", o.Outage)
	}
	old, ok := x.t.services.get(o.Key)
	if !ok || old.Reported.Outage == o.Outage {
		return nil
	}
	was := old.Reported
	s := editService(old)
	s.Reported = service.ReportedHealth{Outage: o.Outage, Since: x.stamp.Cluster, Relapses: was.Relapses}
	if o.Outage.Exceeds(was.Outage) {
		s.Reported.Relapses = 0
		if was.Since != 0 && x.stamp.Cluster.Sub(was.Since) < relapseWindow {
			s.Reported.Relapses = was.Relapses + 1
		}
	}
	x.putService(s)
	if o.Outage == service.OutageDown {
		x.announceDatabase(ci.NotifyDatabaseDown, o.Key, o.Message)
	} else {
		x.announceDatabase(ci.NotifyDatabaseRecovered, o.Key, o.Message)
	}
	x.announce(serviceEvent{
		kind: kind, key: o.Key, subject: o.Key.Service, state: cmp.Or(string(o.Outage), "recovered"), message: o.Message,
	})
	return nil
}
