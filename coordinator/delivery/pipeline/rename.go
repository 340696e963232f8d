package pipeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// formerName returns the service that a release would start beside, although the same service file has named both.
// It returns "" once the release's own service has been started at the key, or has received a handover there.
func formerName(v *state.View, k service.Key, r *service.Release) string {
	handover := v.Pipeline(k.Service).Stages[k.Environment].Handover
	if k.Sandbox == "" && handover.To == k.Service && !handover.Done {
		return handover.From
	}
	others := possibleFormer(v, k, r)
	i := slices.IndexFunc(others, func(last *service.Release) bool { return sameFile(v, last, r) })
	if i < 0 {
		i = slices.IndexFunc(others, func(last *service.Release) bool {
			return sameSource(v, last, r) && (pathOf(v, last) == "" || pathOf(v, r) == "")
		})
	}
	if i < 0 {
		return ""
	}
	return others[i].Service
}

// movedFrom is formerName for a service file that has also moved. It returns a service whose file the release's history has had,
// and whose file its commit lacks.
func (d decider) movedFrom(r *service.Release) string {
	link := releaseLink(d.v, r)
	for _, last := range possibleFormer(d.v, d.key, r) {
		source := d.v.SourceOf(last.Service)
		known := link != nil && source != nil && !source.AnyDir && pathOf(d.v, last) != ""
		if !known || last.Source.Repo != r.Source.Repo || state.CheckNotRetired(d.v, r.Tenant, last.Service) != nil {
			continue
		}
		if d.deleted(link, path.Join(source.Dir, pathOf(d.v, last)), last.Source.SHA, r.Source.SHA) {
			return last.Service
		}
	}
	return ""
}

// deleted reports whether head descends from base and lacks one of its files. It is also true if the forge cannot say.
func (s *Service) deleted(ctx context.Context, link *ci.Repo, file, base, head string) bool {
	h := pullHistory{s}
	gone, err := ask(ctx, h, link, fmt.Sprintln("deleted", file, base, head), func(ctx context.Context, client forge.Forge) (bool, error) {
		_, err := client.ReadFile(ctx, link.Name, head, file, forge.MaxFileSize)
		if !errors.Is(err, forge.ErrNotFound) {
			return false, err
		}
		return h.contains(ctx, link, head, base)
	})
	return gone || err != nil
}

// possibleFormer returns the last protected release of each other service that has data or runs where a release,
// which may be nil, would start its service for the first time. The latest run comes first.
func possibleFormer(v *state.View, k service.Key, r *service.Release) (list []*service.Release) {
	if r == nil || !hasHistory(r) || r.OfJobs || k.Sandbox != "" || v.Service(k) != nil {
		return nil
	}
	if v.Pipeline(k.Service).Stages[k.Environment].Handover.To == k.Service || state.Occupies(v, k) {
		return nil
	}
	for _, name := range v.ServiceNames(r.Tenant) {
		last := lastProtected(v, name)
		if last != nil && !last.OfJobs && state.Occupies(v, service.Key{Environment: k.Environment, Service: name}) {
			list = append(list, last)
		}
	}
	slices.SortStableFunc(list, func(a, b *service.Release) int { return cmp.Compare(b.Run, a.Run) })
	return list
}

// lastProtected returns a service's newest release from a protected ref, or nil.
func lastProtected(v *state.View, name string) *service.Release {
	releases := v.Releases(name)
	i := slices.IndexFunc(releases, hasHistory)
	if i < 0 {
		return nil
	}
	return releases[i]
}

// pathOf returns the service file of a release, which may be nil, or "" if that is unknown. The pipeline reads only the usual file.
func pathOf(v *state.View, r *service.Release) string {
	switch {
	case r == nil:
		return ""
	case r.Path == "" && slices.Contains(v.Pipeline(r.Service).Built, r.ID):
		return spec.ServicePath
	}
	return r.Path
}

// sameFile reports whether two releases are known to be from the same service file.
func sameFile(v *state.View, a, b *service.Release) bool {
	return pathOf(v, a) != "" && pathOf(v, a) == pathOf(v, b) && sameSource(v, a, b)
}

// sameSource reports whether two releases are from one linked directory, to which the first one's service still belongs.
func sameSource(v *state.View, a, b *service.Release) bool {
	link := releaseLink(v, b)
	if link == nil {
		return a.Repo == b.Repo || (a.Link != "" && a.Link == b.Link)
	}
	return releaseLink(v, a) == link && v.CheckSource(a.Service, link.ID) == nil
}

// renameGate returns the closed gate of a renamed service's first promotion.
func renameGate(v *state.View, p *promotion.Promotion, former string) policy.Condition {
	k := p.Key
	c := policy.Condition{Gate: policy.GateRename, Source: policy.SourceBuiltIn}
	if v.Pipeline(k.Service).Stages[k.Environment].Handover.To == k.Service {
		c.Why = fmt.Sprintf("%s is stopping, and then hands its data and host names over to %s", former, k.Service)
		return c
	}
	r := v.Release(p.Release)
	handOver := fmt.Sprintf("a tenant admin can run `slipway service hand-over %s --from %s --service %s`", k.Environment, former, k.Service)
	second := "`" + confirmCommand(k, r.Name()) + "`"
	c.Why = fmt.Sprintf("service %s was renamed to %s, which would start in %s without its data and host names", former, k.Service, k.Environment)
	c.Remedy = handOver + "; to start a second service instead, run " + second
	if !sameFile(v, lastProtected(v, former), r) {
		c.Why = fmt.Sprintf("%s is either a new service or a new name for %s, whose service file is gone or unknown", k.Service, former)
		c.Remedy = "if it is a new service, run " + second + "; only if it replaces " + former + ", " + handOver
	}
	return c
}

// HandOver applies an op, without its Release, for an admin of the service's tenant. It returns the promotion that will start
// the service. The former name stops immediately, so that promotion must be waiting for nothing else.
func (s *Service) HandOver(ctx context.Context, by ci.Actor, op state.HandOverService) (*promotion.Promotion, error) {
	d, k := s.decider(ctx, op.Key), op.Key
	handover := d.v.Pipeline(k.Service).Stages[k.Environment].Handover
	promotions := d.v.Promotions(k)
	if handover.Done && handover.From == op.From && len(promotions) > 0 {
		return promotions[len(promotions)-1], nil
	}
	var refusal error
	for _, p := range slices.Backward(promotions) {
		if !p.State.Pending() || !closes(p.Decision.Verdict, policy.GateRename) {
			continue
		}
		err := d.checkHandover(p, op.From)
		if err == nil {
			op.Release = p.Release
			return s.startHandover(ctx, by, &op, p)
		}
		if refusal == nil {
			refusal = err
		}
	}
	if refusal != nil {
		return nil, refusal
	}
	if state.Occupies(d.v, k) {
		return nil, ci.Errorf(ci.Conflict, "%s already runs or has data of its own; remove it and its volumes, and promote it again", k)
	}
	return nil, ci.Errorf(ci.NotFound, "no promotion of %s waits for a handover; change `service` in the service file, or run `slipway promote %s --service %s`",
		k, k.Environment, k.Service)
}

// startHandover returns the promotion with its gates evaluated again.
func (s *Service) startHandover(ctx context.Context, by ci.Actor, op *state.HandOverService, p *promotion.Promotion) (*promotion.Promotion, error) {
	err := s.propose(ctx, by, op)
	if err != nil {
		return nil, err
	}
	_, err = s.advance(ctx, p.Key)
	if err != nil {
		s.cfg.Log.DebugContext(ctx, "the promotion did not advance with its handover", "promotion", p.ID, "error", err)
	}
	return cmp.Or(s.cfg.Store.View().Promotion(p.ID), p), nil
}

// checkHandover returns why a handover would not start a promotion, or nil.
func (d decider) checkHandover(p *promotion.Promotion, from string) error {
	former := d.lostData(d.v.Release(p.Release)).former
	if former != from {
		return ci.FieldErrorf(ci.Invalid, "from", "the former name of %s is %q, not %q", p.Key, former, ci.Cut(from, 80))
	}
	e, err := d.evaluate(p)
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(e.Verdict.Unmet(), func(c policy.Condition) bool { return c.Gate == policy.GateRename })
	if len(others) > 0 {
		why, _ := explain(others)
		return ci.FieldErrorf(ci.Conflict, "gates", "cannot stop %s yet, because promotion %s of %s could not start: %s", from, p.ID, p, why)
	}
	return nil
}
