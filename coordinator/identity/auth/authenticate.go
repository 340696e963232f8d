package auth

import (
	"net/http"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Authenticate returns the holder of a token, for a handler that is not an RPC and authorizes
// by itself. It has the rate limits and the audit of refusals that RPCs have.
func (i *Interceptor) Authenticate(r *http.Request, token string) (Principal, error) {
	if err := i.ready(); err != nil {
		return Principal{}, err
	}
	c, err := i.holder(token)
	if err != nil {
		i.refused(r.Context(), r.URL.Path, r.RemoteAddr, err)
		return Principal{}, i.slowed(r.RemoteAddr, err)
	}
	if i.calls.take(string(c.id)) > 0 {
		return Principal{}, ci.BackPressuref("the token of %s makes more than %d requests a second", c.principal.Actor.Name, callRate)
	}
	return c.principal, nil
}
