package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// resolveWait is how long an approval waits for the digest before it is refused.
const resolveWait = 15 * time.Second

// unresolved reports whether a deployment has only a tag, which can still move.
func unresolved(r *service.Release, d *service.Deployment) bool {
	return r.Digest == "" && d.Config.Workflow == ""
}

// awaitDigest closes the digest gate of an unresolved release and asks a host to resolve it. It leaves out
// a request that is refused anyway, and one that can start now and has no rule that reads the image:
// its rollout resolves the tag just as soon.
func (e *Evaluation) awaitDigest(v *state.View, p *promotion.Promotion, r *service.Release) {
	readsImage := slices.ContainsFunc(e.Verdict.Conditions, func(c policy.Condition) bool { return c.Gate == policy.GateDeny })
	if e.Verdict.Open() && !readsImage || !e.waits() && p.Version == 0 && p.Via != promotion.ViaPipeline {
		return
	}
	c := policy.Condition{Gate: policy.GateDigest, Source: policy.SourceBuiltIn}
	if e.Resolve = (&promotion.Resolve{Agent: resolver(v, p, r.Tenant)}); e.Resolve.Agent != "" {
		c.Why = fmt.Sprintf("waits for agent %s to resolve the tag %s to a digest", v.Agent(e.Resolve.Agent).Name, r.Image)
	} else {
		c.Why = fmt.Sprintf("waits for a host of %s to resolve the tag %s to a digest, and none is ready", p.Key.Environment, r.Image)
		c.Remedy = "start an agent with Docker in the environment, or deploy the image by its digest"
	}
	e.Verdict.Conditions = append(e.Verdict.Conditions, c)
}

// resolver returns the host that resolves a promotion's image, or "". It prefers the one that
// is already pulling, and then one that runs the service, which will need the image.
func resolver(v *state.View, p *promotion.Promotion, tenant ci.TenantID) ci.AgentID {
	var candidates []ci.AgentID
	if p.Decision.Resolve != nil {
		candidates = append(candidates, p.Decision.Resolve.Agent)
	}
	if s := v.Service(p.Key); s != nil {
		for i := range s.Instances {
			candidates = append(candidates, s.Instances[i].Agent)
		}
	}
	for _, h := range v.Hosts() {
		candidates = append(candidates, h.Agent)
	}
	env := v.Environment(p.Key.Environment)
	for _, id := range candidates {
		a := v.Agent(id)
		if a == nil || !a.TakesWork() || !a.Has(ci.ExecutorDocker) || !env.HasPool(a.Pool) || state.ScalingOf(v).SingleUse(a) {
			continue
		}
		if pool := v.Pool(a.Pool); pool != nil && pool.Serves(tenant) {
			return id
		}
	}
	return ""
}

// evaluateResolved waits briefly for a host that is resolving a promotion's image, and evaluates
// the promotion with the digest. It is an error if there is none by then.
func (s *Service) evaluateResolved(ctx context.Context, p *promotion.Promotion) (Evaluation, error) {
	w := s.cfg.Store.Watch()
	defer w.Close()
	timeout := time.NewTimer(resolveWait)
	defer timeout.Stop()
	for {
		e, err := s.Evaluate(ctx, p)
		if err != nil || resolverOf(e.Decision).Agent == "" {
			return e, cmp.Or(err, e.CheckResolved())
		}
		select {
		case <-ctx.Done():
			return e, ctx.Err()
		case <-timeout.C:
			return e, e.CheckResolved()
		case <-w.C():
			w.Changed()
		}
		if now := s.cfg.Store.View().Promotion(p.ID); now != nil && now.State.Final() {
			return e, ci.Errorf(ci.Conflict, "promotion %s has ended: %s: %s", p.ID, now.State, now.Message)
		}
	}
}

// CheckResolved returns why the promotion cannot be approved yet, or nil.
func (e *Evaluation) CheckResolved() error {
	for _, c := range e.Verdict.Unmet() {
		if c.Gate == policy.GateDigest {
			return ci.Errorf(ci.Conflict, "an approval is for a digest, and the promotion still %s", c.Why)
		}
	}
	return nil
}
