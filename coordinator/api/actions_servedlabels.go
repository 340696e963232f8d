package api

import (
	"cmp"
	"context"

	"github.com/slipway-ci/slipway/coordinator/actions/forgerunners"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// ServeLabel starts runners for the jobs that a forge queues for a label, or replaces that label's settings.
func (s actionsService) ServeLabel(ctx context.Context, req *pb.ServeLabelRequest) (*pb.ServeLabelResponse, error) {
	request, err := s.labelRequest(ctx, req)
	if err != nil {
		return nil, err
	}
	key := request.Label.Key
	defer s.a.editing.lock("label", key.Forge, string(key.Scope), key.Label)()
	old := state.ServedLabelOf(s.a.cfg.Store.View(), key)
	err = checkNew(req.GetCreateOnly(), old != nil && old.Tenant == request.Label.Tenant, "the "+key.String())
	if err != nil {
		return nil, err
	}
	label, warning, err := s.a.cfg.ForgeRunners.Prepare(ctx, request)
	if err != nil {
		return nil, err
	}
	changed, err := s.a.save(ctx, &state.ServeLabel{Label: *label})
	if err != nil {
		return nil, err
	}
	return &pb.ServeLabelResponse{Label: labelMessage(s.a.cfg.Store.View(), label), Warnings: warningList(warning), Changed: changed}, nil
}

func warningList(warning string) []string {
	if warning == "" {
		return nil
	}
	return []string{valid(warning)}
}

func (s actionsService) labelRequest(ctx context.Context, req *pb.ServeLabelRequest) (forgerunners.Request, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return forgerunners.Request{}, err
	}
	label := ci.ServedLabel{
		Tenant: tenant.ID, Image: req.GetImage(), RunnerImage: req.GetRunnerImage(), Max: int(req.GetMax()), Queue: req.GetQueue(), Tags: req.GetTags(),
	}
	label.Key, err = forgerunners.Locate(s.a.cfg.Store.View(), req.GetUrl(), req.GetForge(), req.GetLabel())
	if err != nil {
		return forgerunners.Request{}, err
	}
	label.Resources, err = runnerResources(req.GetResources())
	for _, image := range []string{label.Image, label.RunnerImage} {
		if image != "" {
			err = cmp.Or(err, spec.CheckImage(image))
		}
	}
	return forgerunners.Request{Label: label, ClusterAdmin: s.a.cfg.Caller(ctx).Tenant == "", ForgeToken: req.GetForgeToken()}, err
}

// checkTenantFilter refuses a tenant that the caller may not use. An empty name stands for all of the caller's tenants.
func (s actionsService) checkTenantFilter(ctx context.Context, name string) (err error) {
	if name != "" {
		_, err = s.a.tenant(ctx, name)
	}
	return err
}

// ListServedLabels lists the labels with their waiting and running jobs.
func (s actionsService) ListServedLabels(ctx context.Context, req *pb.ListServedLabelsRequest) (*pb.ListServedLabelsResponse, error) {
	err := s.checkTenantFilter(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	v, who, res := s.a.cfg.Store.View(), s.a.cfg.Caller(ctx), &pb.ListServedLabelsResponse{}
	for _, l := range state.ServedLabels(v) {
		if !who.sees(l.Tenant) || cmp.Or(ci.TenantID(req.GetTenant()), l.Tenant) != l.Tenant {
			continue
		}
		m, status := labelMessage(v, l), s.a.cfg.ForgeRunners.Status(l.Key)
		m.Jobs = &pb.LabelJobs{Waiting: int32(status.Waiting), Running: int32(status.Running), Complete: status.Known, Problem: valid(status.Problem)}
		for _, w := range status.Waits {
			m.Jobs.Waits = append(m.Jobs.Waits, &pb.JobWait{Reason: valid(w.Reason), Jobs: int32(w.Jobs), Oldest: wire.ForgeJob(&w.Oldest), Run: string(w.Run)})
		}
		res.Labels = append(res.Labels, m)
	}
	return res, nil
}

// UnserveLabel stops starting runners for a label, and removes its webhook.
func (s actionsService) UnserveLabel(ctx context.Context, req *pb.UnserveLabelRequest) (*pb.UnserveLabelResponse, error) {
	v := s.a.cfg.Store.View()
	label, err := s.unserve(ctx, req)
	if err != nil {
		return nil, err
	}
	return &pb.UnserveLabelResponse{Label: labelMessage(v, label), Warnings: warningList(s.a.cfg.ForgeRunners.RemoveWebhook(ctx, label))}, nil
}

func (s actionsService) unserve(ctx context.Context, req *pb.UnserveLabelRequest) (*ci.ServedLabel, error) {
	err := s.checkTenantFilter(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	key, err := forgerunners.Locate(s.a.cfg.Store.View(), req.GetUrl(), req.GetForge(), req.GetLabel())
	if err != nil {
		return nil, err
	}
	defer s.a.editing.lock("label", key.Forge, string(key.Scope), key.Label)()
	label, who := state.ServedLabelOf(s.a.cfg.Store.View(), key), s.a.cfg.Caller(ctx)
	if label == nil || !who.knows(label.Tenant) || cmp.Or(ci.TenantID(req.GetTenant()), label.Tenant) != label.Tenant {
		return nil, state.ErrNotServed(key)
	}
	err = who.authorize(label.Tenant)
	if err != nil {
		return nil, err
	}
	return label, s.a.propose(ctx, "", &state.UnserveLabel{Key: key})
}

func labelMessage(v *state.View, l *ci.ServedLabel) *pb.ServedLabel {
	f := cmp.Or(v.Forge(l.Key.Forge), &ci.Forge{})
	_, jobImage := l.Images(f.Kind)
	return &pb.ServedLabel{
		Tenant: string(l.Tenant), Forge: l.Key.Forge, Scope: string(l.Key.Scope), Url: f.URL + "/" + string(l.Key.Scope), Label: l.Key.Label,
		Image: l.Image, RunnerImage: l.RunnerImage, JobImage: jobImage, Max: int32(l.Max),
		Queue: l.Queue, Tags: l.Tags, Resources: wire.Resources(l.Resources), WebhookUrl: l.Webhook,
	}
}

func (p *planner) serveLabel(ctx context.Context, req *pb.ServeLabelRequest) error {
	request, err := actionsService{p.copy}.labelRequest(ctx, req)
	if err != nil {
		return err
	}
	draft, err := forgerunners.Draft(p.trial.View(), request)
	if err != nil {
		return err
	}
	return p.copy.propose(ctx, "", &state.ServeLabel{Label: *draft})
}
