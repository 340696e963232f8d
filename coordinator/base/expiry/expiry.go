// Package expiry decides whether a token has expired.
//
// A token expires when either of two clocks reaches its expiry. Cluster time cannot be set back by a host, but it
// stops without a leader and a restore rewinds it. The wall clock covers those periods. Only cluster time deletes
// tokens, so a token that a wrong clock refuses works again when the clock is corrected.
package expiry

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Token reports whether an API token has expired.
func Token(t *ci.Token, now ci.ClusterTime, wall time.Time) bool {
	return t.Expired(now) || reached(t.ExpiresAt, wall)
}

// JoinToken reports whether a join token has expired.
func JoinToken(t *ci.JoinToken, now ci.ClusterTime, wall time.Time) bool {
	return now >= t.Expires || reached(t.ExpiresAt, wall)
}

func reached(end, wall time.Time) bool { return !end.IsZero() && !wall.Before(end) }
