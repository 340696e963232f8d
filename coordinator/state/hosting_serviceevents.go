package state

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// serviceEventLevel is the log level from which services have events. A member of an
// earlier version would give other events the same cursors.
const serviceEventLevel = 5

// serviceEvent is something that has happened to a service.
type serviceEvent struct {
	kind ci.NotifyEvent
	key  service.Key // without an environment for a release
	// release is the ID of the release that the event is about. The default is the one that serves.
	release   string
	subject   string
	promotion string
	run       ci.RunID
	state     string
	message   string
}

// announce adds an event to the event stream, and to the outbox for each of its receivers.
// It is the only source of both.
func (x *tx) announce(e serviceEvent) {
	if x.t.level.Level < serviceEventLevel {
		x.queueLevel4Notices(e)
		return
	}
	if e.key.Resource() != "" { // a database shows in the health of its service
		return
	}
	v := x.view()
	r := v.Release(e.release)
	if d := v.notifyingDeployment(e.key); r == nil && d != nil {
		r = v.Release(d.Release)
	}
	if r == nil {
		return
	}
	cursor := EventCursor{Index: x.index, N: len(x.rec.events)}
	x.rec.emit(ci.Event{
		Kind: ci.EventKind(e.kind), Tenant: r.Tenant, Run: e.run, Object: ci.Cut(e.subject, maxName), State: e.state, Message: e.message,
		Service: &ci.EventService{
			Name: e.key.Service, Environment: e.key.Environment, Sandbox: e.key.Sandbox,
			Release: r.Name(), Commit: r.Source.SHA, Promotion: e.promotion,
		},
	})
	x.queueNotices(cursor, x.rec.events[cursor.N], r)
}

func (r *recorder) release(old, now *service.Release) {
	if old != nil {
		return
	}
	r.x.announce(serviceEvent{
		kind: ci.NotifyReleaseCreated, key: service.Key{Service: now.Service}, release: now.ID, subject: now.Name(), run: now.Run,
	})
}

func (r *recorder) deployment(old, now *service.Deployment) {
	if now == nil {
		return
	}
	ended := old != nil && !old.Phase.Terminal() && now.Phase.Terminal()
	if old != nil && !ended {
		return
	}
	e := serviceEvent{
		kind: deploymentKind(now), key: now.Key, release: now.Release, subject: strconv.Itoa(now.Number),
		state: string(now.Phase), message: cmp.Or(now.Reason, now.Note),
	}
	if now.Phase == service.PhaseFailed {
		e.message = now.Reason
	}
	if id := strings.TrimSuffix(now.ID, rollbackSuffix); r.x.view().Promotion(id) != nil {
		e.promotion = id
	}
	r.x.announce(e)
	if now.Phase == service.PhaseSucceeded {
		r.x.announceDatabase(ci.NotifyDatabaseDeployed, now.Key, now.Note)
		r.x.reportPlacement(now.Key, now.Release) // the service's row still names the deployment before it
	}
}

func deploymentKind(d *service.Deployment) ci.NotifyEvent {
	rollback := d.Kind == service.KindRollback
	switch {
	case d.Phase == service.PhaseFailed:
		return ci.NotifyDeploymentFailed
	case d.Phase == service.PhaseCanceled:
		return ci.NotifyDeploymentCanceled
	case d.Phase == service.PhaseSucceeded && rollback:
		return ci.NotifyRollbackSucceeded
	case d.Phase == service.PhaseSucceeded:
		return ci.NotifyDeploymentSucceeded
	case rollback:
		return ci.NotifyRollbackStarted
	}
	return ci.NotifyDeploymentStarted
}

func (r *recorder) promotion(old, now *promotion.Promotion) {
	r.x.changes.touchService(cmp.Or(now, old).Key)
	if now == nil {
		return
	}
	kind := promotionKind(now)
	changed := old == nil || promotionKind(old) != kind
	if changed && kind != "" {
		r.x.announce(serviceEvent{
			kind: kind, key: now.Key, release: now.Release, subject: now.ID, promotion: now.ID,
			run: cmp.Or(now.VerifyRun.ID, now.DeployRun.ID), state: string(now.State), message: now.Message,
		})
	}
	if changed || old.State != now.State {
		r.x.reportPlacement(now.Key, now.Release)
	}
}

// promotionKind returns the event of a promotion's state, or "" for a state that its deployment's events cover.
func promotionKind(p *promotion.Promotion) ci.NotifyEvent {
	switch {
	case p.NeedsApproval():
		return ci.NotifyPromotionNeedsApproval
	case p.State == promotion.Waiting && !p.OnlyResolves():
		return ci.NotifyPromotionWaiting
	case !p.State.Final():
		return ""
	case p.State == promotion.Succeeded:
		return ci.NotifyPromotionSucceeded
	case p.State.Failing():
		return ci.NotifyPromotionFailed
	}
	return ci.NotifyPromotionStopped
}

func (r *recorder) pipeline(old, now *promotion.Pipeline) {
	if now == nil {
		return
	}
	old = cmp.Or(old, &promotion.Pipeline{})
	for _, environment := range slices.Sorted(maps.Keys(now.Stages)) {
		was, hold := old.Stages[environment].Hold, now.Stages[environment].Hold
		e := serviceEvent{key: service.Key{Environment: environment, Service: now.Service}, subject: environment, message: hold}
		switch {
		case was == "" && hold != "":
			e.kind = ci.NotifyHoldStarted
		case was != "" && hold == "":
			e.kind = ci.NotifyHoldLifted
		default:
			continue
		}
		r.x.announce(e)
	}
}

func (r *recorder) service(old, now *service.Service) {
	if now == nil {
		r.x.reportRemoval(old.Key)
	}
	if old != nil && now != nil {
		r.x.announceScale(old, now)
	}
}
