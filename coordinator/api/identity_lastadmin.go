package api

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/expiry"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// successorLife is how long another token must remain valid to replace one that outlasts it.
const successorLife = 24 * time.Hour

// isLastAdmin reports whether the cluster would have no administrator without the token.
func isLastAdmin(v *state.View, token *ci.Token, now ci.ClusterTime, wall time.Time) bool {
	isAdmin := func(user string) bool {
		rights, active := v.Rights(user, wall)
		return active && rights.In("") == ci.RoleAdmin
	}
	administers := func(t *ci.Token) bool {
		ownerAllows := t.Owner == "" || isAdmin(t.Owner)
		return t.Role == ci.RoleAdmin && t.Tenant == "" && !expiry.Token(t, now, wall) && ownerAllows
	}
	replaces := func(t *ci.Token) bool {
		outlasts := token.Expires != 0 && t.Expires >= token.Expires && !t.ExpiresAt.Before(token.ExpiresAt)
		lasts := outlasts || !expiry.Token(t, now.Add(successorLife), wall.Add(successorLife))
		return t.ID != token.ID && administers(t) && lasts
	}
	// A local user needs a link from an administrator to sign in again.
	signsIn := func(u *ci.User) bool { return u.Provider != ci.LocalProvider && isAdmin(u.Name) }
	return administers(token) && !slices.ContainsFunc(v.Tokens(), replaces) && !slices.ContainsFunc(v.Users(), signsIn)
}
