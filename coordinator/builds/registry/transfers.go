package registry

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// dirTransfers is inside the main space, so that the tenant's quota covers it.
const dirTransfers = "transfers/"

// transfers returns the space through which hosts pass the images of a tenant's runs at one trust level.
func (g *Registry) transfers(t *ci.Tenant, trust ci.Trust) space {
	s := g.space(t, "")
	s.prefix += dirTransfers + trust.String() + "/"
	s.transient = true
	return s
}

// spaceOf returns the space that a caller uses.
func (g *Registry) spaceOf(t *ci.Tenant, c Caller) space {
	if c.transfer == nil || c.fork() != "" {
		return g.space(t, c.fork())
	}
	if *c.transfer == ci.TrustProtected {
		return g.transfers(t, ci.TrustProtected)
	}
	return g.transfers(t, ci.TrustMember)
}

// transferCaller returns the access to a run's transfers, for an agent that has had one of its attempts or debugs one.
// The attempt may have ended, because a host uploads an image when another one asks for it.
func transferCaller(v *state.View, agent *ci.Agent, id ci.RunID) (Caller, error) {
	run := v.Run(id)
	if run == nil {
		return Caller{}, ci.Errorf(ci.Forbidden, "run %q is archived or unknown", id)
	}
	c := Caller{
		Actor: ci.Actor{Kind: ci.ActorAgent, Name: agent.Name}, Role: ci.RoleMember, Tenant: run.Tenant,
		run: run.ID, trust: ci.TrustMember, transfer: &run.Trust,
	}
	if run.Trust == ci.TrustUntrusted { // transfers have no protected tags or origins, so other levels need no distinction
		c.trust = ci.TrustUntrusted
	}
	for _, s := range run.Steps {
		if slices.ContainsFunc(s.Attempts, func(a *ci.Attempt) bool { return a.Agent == agent.ID }) {
			return c, nil
		}
	}
	for _, ref := range v.AttemptsOf(agent.ID) {
		debug := v.Run(ref.Run).Debug
		if debug != nil && debug.Run == id && debug.Inheritance != nil && len(debug.Inheritance.Images) > 0 {
			c.debugs = id
			return c, nil
		}
	}
	return Caller{}, ci.Errorf(ci.Forbidden, "agent %s has had no step of run %s", agent.Name, id)
}

// checkTransfer confines the access to a run's transfers to their repository.
func checkTransfer(c Caller, repo string) error {
	if c.transfer != nil && repo != runimage.TransferRepository(c.run) {
		return ci.Errorf(ci.Forbidden, "this login is only for the transfers of run %s", c.run)
	}
	return nil
}

// retention returns how long the space keeps an unused image.
func (s space) retention() time.Duration {
	if s.transient {
		return min(s.cfg.Retention, caches.RetryWindow)
	}
	return s.cfg.Retention
}

// collectTransfers adds the garbage of a tenant's transfers to done.
func (g *Registry) collectTransfers(ctx context.Context, t *ci.Tenant, opt CollectOptions, done *Collected) error {
	for _, trust := range []ci.Trust{ci.TrustMember, ci.TrustProtected} {
		s := g.transfers(t, trust)
		first, err := g.cfg.Bucket.List(ctx, s.prefix, "")
		if err != nil {
			return storeError(err)
		}
		if len(first) == 0 {
			continue
		}
		found, err := s.collect(ctx, opt)
		if err != nil {
			return err
		}
		done.Images += found.Images
		done.Blobs += found.Blobs
		done.Bytes += found.Bytes
	}
	return nil
}
