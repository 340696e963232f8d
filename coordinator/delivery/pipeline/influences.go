package pipeline

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// addInfluences adds what the gates must judge besides the service's name and commit: who is
// behind the request, the release's inherited origin, and the gates that follow its secrets and peers.
func (e *Evaluation) addInfluences(v *state.View, p *promotion.Promotion, d *service.Deployment) {
	r := v.Release(d.Release)
	e.facts.Requesters, e.facts.Release.Manual = usersOf(v, p.By), v.ReleaseInputs(r)
	inherit(v, r, &e.facts.Release)
	e.facts.Release.ForeignSource = foreignSource(v, r)
	owner := v.ForeignOwner(r.Tenant, p.Key, r.Repo, state.EnvironmentSecrets(d)...)
	if owner != "" && !requestedByAdmin(v, p, r.Tenant, e.facts.Now) {
		e.facts.NewSecretOf = owner
	}
	hadSecrets := p.Via == promotion.ViaRollback && slices.Equal(d.Secrets, v.Deployment(p.Key, d.Restores).Secrets)
	if s := v.ProtectedSecret(d); s != nil && !hadSecrets {
		e.facts.ProtectedSecret = s.ID.String()
	}
	guard := state.Guard{Approvals: slices.Clone(e.rules)}
	for _, owner := range v.SecretOwners(r.Tenant, p.Key, state.EnvironmentSecrets(d)...) {
		e.facts.SecretsOf = append(e.facts.SecretsOf, owner.Service)
		for _, rule := range owner.Guard.Approvals {
			guard.Require(rule)
		}
	}
	for _, peer := range state.GuardedPeers(v, d) {
		e.facts.Calls = append(e.facts.Calls, peer.Service)
		for _, rule := range v.GuardOf(r.Tenant, peer).Approvals {
			guard.Require(rule)
		}
		if newForeignPeer(v, p.Key, r, peer) && !requestedByAdmin(v, p, r.Tenant, e.facts.Now) {
			e.facts.NewCallerOf = peer.Service
		}
	}
	e.rules = guard.Approvals
}

// foreignSource says that a release is not from the service's repository, also after an unlinking, or returns "".
func foreignSource(v *state.View, r *service.Release) string {
	from := promotion.Binding{Repo: r.Repo, URL: r.Source.Repo}
	link := releaseLink(v, r)
	if link != nil {
		from = promotion.BindingOf(link)
	}
	if v.CheckSource(r.Service, from.Repo) == nil {
		return ""
	}
	return "the release was built from " + from.String() + ", and the service belongs to " + v.SourceOf(r.Service).String()
}

// newForeignPeer reports whether a release would start to call a service of another repository.
func newForeignPeer(v *state.View, k service.Key, r *service.Release, peer service.Key) bool {
	if state.FromRepository(v, peer.Service, r.Repo) {
		return false
	}
	s := v.Service(k)
	return s == nil || s.Current == 0 || !slices.Contains(state.GuardedPeers(v, v.Deployment(k, s.Current)), peer)
}

// requestedByAdmin reports whether the requester is an admin of the tenant. A token that no user owns
// is known only by its label, so every token with that label must be an admin's.
func requestedByAdmin(v *state.View, p *promotion.Promotion, tenant ci.TenantID, now time.Time) bool {
	if p.Requester != "" {
		rights, _ := v.Rights(p.Requester, now)
		return p.By.Kind == ci.ActorUser && rights.In(tenant).Covers(ci.RoleAdmin)
	}
	tokens := slices.DeleteFunc(v.Tokens(), func(t *ci.Token) bool {
		return p.By.Kind != ci.ActorToken || t.User != p.By.Name || t.Tenant != "" && t.Tenant != tenant
	})
	return len(tokens) > 0 && !slices.ContainsFunc(tokens, func(t *ci.Token) bool { return !t.Role.Covers(ci.RoleAdmin) })
}
