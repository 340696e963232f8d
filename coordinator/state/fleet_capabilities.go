package state

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Every supported agent has these capabilities. apply checks them, because an old log has agents that do not.
const (
	capChanges     ci.Capability = "changes"
	capEgress      ci.Capability = "egress"
	capServiceData ci.Capability = "service_data"
	capSites       ci.Capability = "sites"
)

func init() { addOp[SetCapabilities](3) }

// SetCapabilities records what an agent's session can do. It is dropped when
// the session has ended.
type SetCapabilities struct {
	ID           ci.AgentID
	Incarnation  uint64
	Capabilities []ci.Capability
}

// Name returns "agent.capabilities".
func (*SetCapabilities) Name() string { return "agent.capabilities" }

func (o *SetCapabilities) apply(x *tx) error {
	old, ok := x.t.agents.get(o.ID)
	if !ok || old.Incarnation != o.Incarnation || slices.Equal(old.Capabilities, o.Capabilities) {
		return nil
	}
	a := *old
	a.Capabilities = slices.Clone(o.Capabilities)
	x.registerScaled(&a)
	x.t.agents.put(a.ID, &a)
	x.changes.agents[a.ID] = struct{}{}
	return nil
}

// NeedsGitCredentials reports whether a step's checkout uses credentials that
// the coordinators hold.
func (v *View) NeedsGitCredentials(r *ci.Run, s *ci.Step) bool {
	if s.Checkout.Disabled || r.Source.Repo == "" {
		return false
	}
	if r.RepoLogin != nil || v.ForgeRepoOf(r) != nil {
		return true
	}
	// Submodules and LFS objects can come from any of the tenant's hosts.
	anyHost := s.Checkout.Submodules || s.Checkout.LFS
	return slices.ContainsFunc(v.Secrets(r.Tenant, ci.SecretGit), func(c *ci.Secret) bool {
		return anyHost || ci.RepoHasPrefix(r.Source.Repo, c.Target)
	})
}
