package registry

import (
	"context"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// ResolveFor returns the digest that an attempt of a run would get for an image of this registry, or the error that it would get.
func (g *Registry) ResolveFor(ctx context.Context, r *ci.Run, image string) (string, error) {
	caller := Caller{Actor: ci.System, Role: ci.RoleMember, Tenant: r.Tenant, run: r.ID, trust: r.Trust}
	owner, rest, _ := ci.ClusterImage(image)
	err := decide(caller, request{action: pull, tenant: owner})
	if err != nil {
		return "", err
	}
	tenant := g.cfg.Source.View().Tenant(owner)
	if tenant == nil {
		return "", noAccess(caller, owner)
	}
	if !strings.Contains(rest, ":") {
		rest += ":latest"
	}
	repo, ref, err := parseImage(rest)
	if err != nil {
		return "", err
	}
	p := repository{space: g.space(tenant, caller.fork()), repo: repo}
	if ref.tag != "" {
		found, err := p.tag(ctx, ref.tag)
		if err != nil {
			return "", err
		}
		err = decide(caller, request{action: resolve, tenant: owner, object: image, trust: found.trust})
		if err != nil {
			return "", err
		}
		ref.digest = found.digest
	}
	_, _, err = p.manifest(ctx, repo, ref.digest)
	return ref.digest.String(), err
}
