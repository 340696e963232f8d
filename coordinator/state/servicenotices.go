package state

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[NotifyService](4) }

// quietPeriod is how long a notification about a service suppresses others of the same event and subject.
const quietPeriod = 10 * time.Minute

// NotifyService sends a notification to the receivers in a service's file. Repeating it is harmless; see quietPeriod.
type NotifyService struct {
	Key     service.Key
	Event   ci.NotifyEvent
	Subject string // such as the name of a job, a volume or a host
	Message string `json:",omitempty"`
}

// Name returns "service.notify".
func (*NotifyService) Name() string { return "service.notify" }

func (o *NotifyService) apply(x *tx) error {
	if !slices.Contains(ci.ServiceEvents(), o.Event) {
		return ci.Errorf(ci.Invalid, "unknown event %q", o.Event)
	}
	x.notifyService(o.Key, o.Event, o.Subject, o.Message)
	return nil
}

// noticePrefix starts the IDs of a service's notifications. No run's ID has an underscore.
func noticePrefix(s *service.Service) string {
	return fmt.Sprintf("svc_%.8x-", sha256.Sum256([]byte(join(string(s.Tenant), s.Key.String()))))
}

// notifyService adds a notification to the outbox for each receiver of the event. The receivers are
// those of the deployment that serves, or else of the latest. A sandbox sends none.
func (x *tx) notifyService(k service.Key, event ci.NotifyEvent, subject, message string) {
	v := x.view()
	s := v.Service(k)
	if s == nil || k.Sandbox != "" {
		return
	}
	d := v.Deployment(k, cmp.Or(s.Current, s.Last))
	if d == nil || len(d.Config.Notify) == 0 {
		return
	}
	prefix := fmt.Sprintf("%s%.4x-", noticePrefix(s), sha256.Sum256([]byte(join(string(event), subject))))
	idAt := func(t ci.ClusterTime) string {
		return fmt.Sprintf("%s%010x", prefix, time.Duration(max(t, 0)).Milliseconds())
	}
	recent := false
	x.t.notifications.ascend(idAt(x.stamp.Cluster.Add(-quietPeriod)), func(id string, _ *ci.Notification) bool {
		recent = strings.HasPrefix(id, prefix)
		return false
	})
	for i, to := range d.Config.Notify {
		if recent || len(to.Events) > 0 && !slices.Contains(to.Events, event) {
			continue
		}
		n := &ci.Notification{
			ID: fmt.Sprintf("%s%x", idAt(x.stamp.Cluster), i), Tenant: s.Tenant, Target: i, Event: event, At: x.stamp.Wall,
			Service: &ci.ServiceNotice{Environment: k.Environment, Service: k.Service, Subject: ci.Cut(subject, maxName), To: to},
			Trust:   v.Release(d.Release).Trust, Message: ci.Cut(message, ci.MaxEventMessage),
			State: ci.NotificationPending, Queued: x.stamp.Cluster, Due: x.stamp.Cluster,
		}
		x.t.notifications.put(n.ID, n)
	}
}

// ServiceNotifications returns the retained notifications about a service, oldest first.
func ServiceNotifications(v *View, s *service.Service) (list []*ci.Notification) {
	prefix := noticePrefix(s)
	v.t.notifications.ascend(prefix, func(id string, n *ci.Notification) bool {
		if strings.HasPrefix(id, prefix) {
			list = append(list, n)
		}
		return strings.HasPrefix(id, prefix)
	})
	slices.SortStableFunc(list, func(a, b *ci.Notification) int { return a.At.Compare(b.At) })
	return list
}
