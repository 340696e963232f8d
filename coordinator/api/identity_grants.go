package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// grantService serves GrantService.
type grantService struct{ api *API }

// SetGrant gives a tenant a grant or revokes it.
func (s grantService) SetGrant(ctx context.Context, req *pb.SetGrantRequest) (*pb.SetGrantResponse, error) {
	if err := checkGrant("grant", req.GetGrant()); err != nil {
		return nil, err
	}
	id := ci.TenantID(req.GetTenant())
	changed, err := s.api.save(ctx, &state.SetGrant{Tenant: id, Grant: req.GetGrant(), Held: req.GetHeld()})
	if err != nil {
		return nil, err
	}
	return &pb.SetGrantResponse{Tenant: s.api.tenantMessage(id), Changed: changed}, nil
}

func checkGrant(field, grant string) error {
	if grant != ci.GrantDockerRaw && grant != ci.GrantHostAccess {
		return ci.FieldErrorf(ci.Invalid, field, "there is no grant %q; there are %s and %s", grant, ci.GrantHostAccess, ci.GrantDockerRaw)
	}
	return nil
}

// securityWarnings returns the warnings of `cluster status` about tenants and keys.
func (a *API) securityWarnings() (warnings []string) {
	if w := hostAccessWarning(a.cfg.Store.View()); w != "" {
		warnings = append(warnings, w)
	}
	for _, e := range a.cfg.Store.View().Environments() {
		warnings = append(warnings, productionWarnings(e)...)
	}
	for _, key := range a.cfg.Vault.MissingKeys() {
		warnings = append(warnings, fmt.Sprintf("coordinator %s lacks the wrapping key %s and cannot decrypt the secrets under it: restore secrets_key_file from its backup", a.cfg.Info.Node, key))
	}
	return warnings
}

// maxListedTenants is the number of tenants that a warning lists.
const maxListedTenants = 5

// hostAccessWarning warns when a tenant with host access shares agents with
// another tenant. It is empty otherwise.
func hostAccessWarning(v *state.View) string {
	tenants := v.Tenants()
	var holders, pools []string
	for _, t := range tenants {
		if !t.Restricted {
			holders = append(holders, string(t.ID))
		}
	}
	scaling := state.ScalingOf(v)
	for _, p := range v.Pools() {
		hasAgents := slices.ContainsFunc(v.Agents(), func(a *ci.Agent) bool {
			return a.State != ci.AgentGone && cmp.Or(a.Pool, ci.DefaultPool) == p.Name && !scaling.SingleUse(a)
		})
		hasGroups := slices.ContainsFunc(scaling.GroupsOf(p.Name), func(g *scale.Group) bool { return !g.SingleUse })
		if p.Shared && (hasAgents || hasGroups) {
			pools = append(pools, p.Name)
		}
	}
	if len(tenants) < 2 || len(holders) == 0 || len(pools) == 0 {
		return ""
	}
	if len(holders) > maxListedTenants {
		holders = append(holders[:maxListedTenants], fmt.Sprintf("and %d more", len(holders)-maxListedTenants))
	}
	return fmt.Sprintf("tenants with host access (%s) share pool %s with other tenants and can read their sources, secrets and logs: "+
		"give them pools of their own and run `slipway tenant revoke TENANT host_access`", strings.Join(holders, ", "), strings.Join(pools, ", "))
}
