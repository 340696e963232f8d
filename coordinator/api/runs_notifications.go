package api

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// notificationService serves NotificationService.
type notificationService struct{ api *API }

// ListNotifications lists the notifications of a run, or those of services.
func (s notificationService) ListNotifications(ctx context.Context, req *pb.ListNotificationsRequest) (*pb.ListNotificationsResponse, error) {
	list := s.ofRun
	if req.GetRun() == "" {
		list = s.ofServices
	}
	found, err := list(ctx, req)
	if err != nil {
		return nil, err
	}
	if req.GetUndelivered() {
		found = slices.DeleteFunc(found, func(n *pb.Notification) bool { return !undelivered(n) })
	}
	return &pb.ListNotificationsResponse{Notifications: found}, nil
}

func undelivered(n *pb.Notification) bool {
	retrying := n.GetState() == string(ci.NotificationPending) && n.GetAttempts() > 0
	return retrying || n.GetState() == string(ci.NotificationFailed)
}

func (s notificationService) ofRun(ctx context.Context, req *pb.ListNotificationsRequest) (list []*pb.Notification, _ error) {
	if cmp.Or(req.GetService(), req.GetEnvironment(), req.GetTenant()) != "" {
		return nil, ci.FieldErrorf(ci.Invalid, "run", "a run cannot be combined with a service, an environment or a tenant; leave one out")
	}
	v := s.api.cfg.Store.View()
	r, err := s.api.find(ctx, v, req.GetRun())
	if err != nil {
		return nil, err
	}
	for _, n := range v.Notifications(r.ID) {
		list = append(list, s.renderTo(r.Workflow.Notify[n.Target], n))
	}
	return list, nil
}

// ofServices does not look up the service or the environment, because their notifications outlive them.
func (s notificationService) ofServices(ctx context.Context, req *pb.ListNotificationsRequest) (list []*pb.Notification, _ error) {
	inScope, err := s.api.tenantScope(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	matches := func(filter, value string) bool { return filter == "" || filter == value }
	all := state.AllServiceNotifications(s.api.cfg.Store.View())
	slices.SortStableFunc(all, func(a, b *ci.Notification) int { return a.At.Compare(b.At) })
	for _, n := range all {
		if inScope(n.Tenant) && matches(req.GetService(), n.Service.Service) && matches(req.GetEnvironment(), n.Service.Environment) {
			list = append(list, s.renderTo(n.Service.To, n))
		}
	}
	return list, nil
}

// RetryNotification makes a failed or pending notification due.
func (s notificationService) RetryNotification(ctx context.Context, req *pb.RetryNotificationRequest) (*pb.RetryNotificationResponse, error) {
	v := s.api.cfg.Store.View()
	n := v.Notification(req.GetId())
	if n == nil || !s.api.cfg.Caller(ctx).knows(n.Tenant) {
		return nil, ci.FieldErrorf(ci.NotFound, "id", "there is no notification %q; `slipway notification ls` lists those of a run or a service", req.GetId())
	}
	target, err := s.authorizedTarget(ctx, v, n)
	if err != nil {
		return nil, err
	}
	if err := s.api.propose(ctx, "", &state.RetryNotification{ID: n.ID}); err != nil {
		return nil, err
	}
	if now := s.api.cfg.Store.View().Notification(n.ID); now != nil {
		n = now
	}
	if n.Service != nil { // the retry may have corrected it
		target = n.Service.To
	}
	return &pb.RetryNotificationResponse{Notification: s.renderTo(target, n)}, nil
}

// authorizedTarget returns a notification's receiver, or an error if the caller's role in its tenant is too low.
func (s notificationService) authorizedTarget(ctx context.Context, v *state.View, n *ci.Notification) (ci.NotifyTarget, error) {
	if n.Service != nil {
		return n.Service.To, s.api.cfg.Caller(ctx).authorize(n.Tenant)
	}
	if n.Merge != nil {
		return n.Merge.To, s.api.cfg.Caller(ctx).authorize(n.Tenant)
	}
	r, err := s.api.find(ctx, v, string(n.Run))
	if err != nil {
		return ci.NotifyTarget{}, err
	}
	return r.Workflow.Notify[n.Target], nil
}

// receiverName returns a Slack channel or a webhook's host. The rest of a webhook's URL can hold a token.
func receiverName(target ci.NotifyTarget) string {
	if target.Kind != ci.NotifyWebhook {
		return target.Address
	}
	u, err := url.Parse(target.Address)
	if err != nil {
		return "(invalid URL)"
	}
	return u.Host
}

func (s notificationService) renderTo(target ci.NotifyTarget, n *ci.Notification) *pb.Notification {
	out := &pb.Notification{
		Id: n.ID, Tenant: string(n.Tenant), Run: string(n.Run), Step: n.Step, Event: string(n.Event), Kind: string(target.Kind), Target: receiverName(target),
		State: string(n.State), Attempts: int32(n.Attempts), HttpStatus: int32(n.Status), Error: n.Error, CreatedAt: timestamppb.New(n.At),
	}
	if n.Service != nil {
		out.Service = n.Service.Service
		out.Environment = n.Service.Environment
		out.Subject = valid(n.Service.Subject)
	}
	if !n.TriedAt.IsZero() {
		out.TriedAt = timestamppb.New(n.TriedAt)
	}
	if n.State == ci.NotificationPending {
		out.NextAttemptAt = timestamppb.New(time.Now().Add(max(n.Due.Sub(s.api.cfg.Now()), 0)))
	}
	return out
}
