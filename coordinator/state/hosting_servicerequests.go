package state

import (
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[RecordRequests](9) }

// RecordRequests stores whether the requests of a service fail, and announces a change of that. Repeating it changes nothing.
type RecordRequests struct {
	Key service.Key
	// Percent is the share of requests that fail, or 0 if the service is not failing.
	Percent    int `json:",omitempty"`
	Deployment int `json:",omitempty"`
	// Message says why the service is no longer failing.
	Message string `json:",omitempty"`
}

// Name returns "service.requests".
func (*RecordRequests) Name() string { return "service.requests" }

func (o *RecordRequests) apply(x *tx) error {
	if o.Percent < 0 || o.Percent > 100 {
		return ci.Errorf(ci.Invalid, "the share of failing requests is %d%%; it must be 0 to 100", o.Percent)
	}
	old, ok := x.t.services.get(o.Key)
	if !ok || (old.Failing == nil && o.Percent == 0) {
		return nil
	}
	s := editService(old)
	event := serviceEvent{key: o.Key, subject: o.Key.Service}
	s.Failing = &service.FailingRequests{Percent: o.Percent, Deployment: o.Deployment, Since: x.stamp.Wall}
	switch {
	case o.Percent == 0:
		s.Failing = nil
		event.kind, event.state, event.message = ci.NotifyServiceWorking, "working", ci.Cut(o.Message, ci.MaxEventMessage)
	case old.Failing == nil:
		event.kind, event.state, event.message = ci.NotifyServiceFailing, "failing", s.Failing.String()
	default:
		s.Failing.Since = old.Failing.Since
	}
	x.putService(s)
	if event.kind != "" {
		x.announce(event)
	}
	return nil
}

// impliedByImportant reports whether a receiver gets an event because it asks for "important". A deployment stores
// the events that the word stood for when its file was read, and only that word sets ProductionEvents.
func impliedByImportant(to ci.NotifyTarget, event ci.NotifyEvent) bool {
	return len(to.ProductionEvents) > 0 && (event == ci.NotifyServiceFailing || event == ci.NotifyServiceWorking)
}
