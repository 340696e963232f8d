package session

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

// oneHost always has a report.
type oneHost struct{ reports chan struct{} }

func (oneHost) Set(*service.Desired)         {}
func (oneHost) Changed() <-chan struct{}     { return nil }
func (oneHost) Dismiss([]service.InstanceID) {}

func (h oneHost) Report() *service.Report {
	select {
	case h.reports <- struct{}{}:
	default:
	}
	return &service.Report{Host: &service.Host{}}
}

// The test's coordinator lacks InstanceService, as one of an older version does.
func TestCoordinatorWithoutInstances(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	host := oneHost{make(chan struct{})}
	b.instances = host
	c := b.coordinator()
	w := &work{}
	b.session(w, c)
	for range 3 {
		<-host.reports
	}
	b.eventually("heartbeats are acknowledged", func() bool { return w.acks.Load() > 3 })
	if len(c.registers) != 1 || len(c.opens) > 1 {
		t.Errorf("%d registrations and %d streams", len(c.registers), len(c.opens))
	}
}
