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

// quietPeriod is how long a notification about a recurring problem suppresses others of the same event and subject.
const quietPeriod = 10 * time.Minute

// recurring lists the events that can repeat while their cause lasts. All others are changes of state, and are always sent.
var recurring = []ci.NotifyEvent{ci.NotifyJobFailed, ci.NotifyBackupFailed, ci.NotifyBackupOverdue, ci.NotifyCertificateFailed}

// NotifyService announces an event that the leader has observed. Repeating it is harmless; see quietPeriod.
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

// notifyService announces an event that no change of a row implies.
func (x *tx) notifyService(k service.Key, event ci.NotifyEvent, subject, message string) {
	x.announce(serviceEvent{kind: event, key: k, subject: subject, message: message})
}

// noticeMark starts the IDs of all services' notifications. No run's ID has an underscore.
const noticeMark = "svc_"

// noticePrefix starts the IDs of a service's notifications.
func noticePrefix(tenant ci.TenantID, k service.Key) string {
	return fmt.Sprintf("%s%.8x-", noticeMark, sha256.Sum256([]byte(join(string(tenant), k.String()))))
}

// notifyingDeployment returns the deployment that serves at a key, or else the latest, or nil.
func (v *View) notifyingDeployment(k service.Key) *service.Deployment {
	s := v.Service(k)
	if s == nil {
		return nil
	}
	return v.Deployment(k, cmp.Or(s.Current, s.Last))
}

// receivers returns the receivers of an event about a release, and the trust level at which their secrets are read.
// A release that does not serve yet cannot redirect or silence the events of one that does.
func (v *View) receivers(k service.Key, r *service.Release) ([]ci.NotifyTarget, ci.Trust) {
	ofPullRequest := k.Environment == "" && ci.PullNumber(r.Source.Ref) != ""
	if k.Sandbox != "" || ofPullRequest {
		return nil, r.Trust
	}
	if s := v.Service(k); s != nil && s.Current != 0 {
		d := v.Deployment(k, s.Current)
		return d.Config.Notify, v.Release(d.Release).Trust
	}
	return r.File.For(k.Environment).Config.Notify, r.Trust
}

// queueNotices adds an event about a release to the outbox, once for each of its receivers.
func (x *tx) queueNotices(cursor EventCursor, e ci.Event, r *service.Release) {
	k := service.Key{Environment: e.Service.Environment, Service: e.Service.Name, Sandbox: e.Service.Sandbox}
	targets, trust := x.view().receivers(k, r)
	kind := ci.NotifyEvent(e.Kind)
	// The IDs sort in the order of the events, after those of level 4. A restore repeats indexes in a new epoch.
	prefix := noticePrefix(e.Tenant, k) + "v"
	if slices.Contains(recurring, kind) && x.sentRecently(prefix, kind, e.Object) {
		return
	}
	id := fmt.Sprintf("%s%04x%012x%04x", prefix, x.t.meta.Cluster.Epoch, cursor.Index, cursor.N)
	x.putNotices(id, targets, ci.Notification{
		Tenant: e.Tenant, Event: kind, Trust: trust, Message: e.Message,
		Service: &ci.ServiceNotice{Environment: k.Environment, Service: k.Service, Subject: e.Object, Event: &e, Cursor: cursor.String()},
	})
}

// sentRecently reports whether a notification with the ID prefix, event and subject was queued within quietPeriod.
func (x *tx) sentRecently(prefix string, event ci.NotifyEvent, subject string) (found bool) {
	x.t.notifications.descend(prefix+"~", func(id string, n *ci.Notification) bool {
		if !strings.HasPrefix(id, prefix) || x.stamp.Cluster.Sub(n.Queued) > quietPeriod {
			return false
		}
		found = n.Event == event && n.Service.Subject == subject
		return !found
	})
	return found
}

// putNotices stores a copy of base for each target that wants its event. A target's index completes the ID.
func (x *tx) putNotices(id string, targets []ci.NotifyTarget, base ci.Notification) {
	for i, to := range targets {
		if !x.view().wantsEvent(to, &base) {
			continue
		}
		n := base
		n.ID, n.Target, n.At = fmt.Sprintf("%s%x", id, i), i, x.stamp.Wall
		n.State, n.Queued, n.Due = ci.NotificationPending, x.stamp.Cluster, x.stamp.Cluster
		n.Service = new(*base.Service)
		n.Service.To = to
		x.t.notifications.put(n.ID, &n)
	}
}

func (v *View) wantsEvent(to ci.NotifyTarget, n *ci.Notification) bool {
	byDefault := len(to.Events) == 0 && n.Event != ci.NotifyServiceAutoscaled // which would flood a channel
	env := v.Environment(n.Service.Environment)
	inProduction := env != nil && env.Tier == service.TierProduction && slices.Contains(to.ProductionEvents, n.Event)
	return byDefault || inProduction || impliedByImportant(to, n.Event) || slices.Contains(to.Events, n.Event)
}

// readdress gives a service's notification the corrected entry of its receiver, so that a retry does not go to a mistyped or revoked
// address again. That is the entry with the same address, or else the only one of its kind for which the event was never queued.
func (v *View) readdress(n *ci.Notification) {
	r := v.notifyingRelease(n.Service.Service)
	if r == nil || r.Tenant != n.Tenant {
		return
	}
	targets, trust := v.receivers(service.Key{Environment: n.Service.Environment, Service: n.Service.Service}, r)
	queued := v.addressesOf(n)
	old := n.Service.To
	remains := slices.ContainsFunc(targets, func(to ci.NotifyTarget) bool { return to.Address == old.Address })
	var found []ci.NotifyTarget
	for _, to := range targets {
		replaces := !remains && to.Kind == old.Kind && !slices.Contains(queued, to.Address)
		if v.wantsEvent(to, n) && (replaces || to.Address == old.Address) {
			found = append(found, to)
		}
	}
	if len(found) != 1 {
		return
	}
	n.Service = new(*n.Service)
	n.Service.To = found[0]
	// The entry gets no secret that its own release cannot read, and the event no signature that it could not have had.
	if n.Trust == ci.TrustProtected || trust == ci.TrustUntrusted {
		n.Trust = trust
	}
}

// addressesOf returns all addresses for which the event of a service's notification is queued or was sent.
func (v *View) addressesOf(n *ci.Notification) (addresses []string) {
	event := strings.TrimSuffix(n.ID, fmt.Sprintf("%x", n.Target))
	v.t.notifications.ascend(event, func(id string, other *ci.Notification) bool {
		if !strings.HasPrefix(id, event) {
			return false
		}
		addresses = append(addresses, other.Service.To.Address)
		return true
	})
	return addresses
}

// queueLevel4Notices writes exactly the rows that a member of level 4 writes, which has only failures and no event stream for them.
func (x *tx) queueLevel4Notices(e serviceEvent) {
	failure := e.kind == ci.NotifyDeploymentFailed || slices.Contains(recurring, e.kind)
	if !failure || e.key.Sandbox != "" {
		return
	}
	v := x.view()
	d := v.notifyingDeployment(e.key)
	if d == nil {
		return
	}
	tenant := v.Service(e.key).Tenant
	prefix := fmt.Sprintf("%s%.4x-", noticePrefix(tenant, e.key), sha256.Sum256([]byte(join(string(e.kind), e.subject))))
	idAt := func(t ci.ClusterTime) string {
		return fmt.Sprintf("%s%010x", prefix, time.Duration(max(t, 0)).Milliseconds())
	}
	recent := false
	x.t.notifications.ascend(idAt(x.stamp.Cluster.Add(-quietPeriod)), func(id string, _ *ci.Notification) bool {
		recent = strings.HasPrefix(id, prefix)
		return false
	})
	if recent {
		return
	}
	x.putNotices(idAt(x.stamp.Cluster), d.Config.Notify, ci.Notification{
		Tenant: tenant, Event: e.kind, Trust: v.Release(d.Release).Trust, Message: ci.Cut(e.message, ci.MaxEventMessage),
		Service: &ci.ServiceNotice{Environment: e.key.Environment, Service: e.key.Service, Subject: ci.Cut(e.subject, maxName)},
	})
}

// ServiceNotifications returns the retained notifications about a service, oldest first.
func ServiceNotifications(v *View, s *service.Service) (list []*ci.Notification) {
	prefix := noticePrefix(s.Tenant, s.Key)
	v.t.notifications.ascend(prefix, func(id string, n *ci.Notification) bool {
		if strings.HasPrefix(id, prefix) {
			list = append(list, n)
		}
		return strings.HasPrefix(id, prefix)
	})
	slices.SortStableFunc(list, func(a, b *ci.Notification) int { return a.At.Compare(b.At) })
	return list
}

// AllServiceNotifications returns the retained notifications about all services, also removed ones, in no useful order.
func AllServiceNotifications(v *View) (list []*ci.Notification) {
	v.t.notifications.ascend(noticeMark, func(id string, n *ci.Notification) bool {
		if !strings.HasPrefix(id, noticeMark) {
			return false
		}
		list = append(list, n)
		return true
	})
	return list
}
