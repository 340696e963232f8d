package dispatch

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

// addCertificates adds the keys of a route's sites, if the host is in the route's environment. A key that cannot be
// decrypted is left out, and the proxy keeps its copy: one certificate must not stop the updates of all services.
func (i instanceService) addCertificates(ctx context.Context, v *state.View, r *service.Route, environments []*service.Environment) {
	if r == nil || !slices.ContainsFunc(environments, func(e *service.Environment) bool { return e.Name == r.Key.Environment }) {
		return
	}
	for _, c := range state.HTTPSOf(v).Serving(r) {
		key, err := i.secrets.Open(ctx, c.ID.Tenant, c.ID.Purpose(), c.Pair.Key)
		if err != nil {
			i.dispatch.cfg.Log.ErrorContext(ctx, "cannot send a certificate to a host", "service", r.Key.String(), "error", err)
			continue
		}
		r.Certificates = append(r.Certificates, service.KeyPair{ID: c.Pair.Fingerprint, Chain: c.Pair.Chain, Key: string(key)})
	}
}
