package docker

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Idle returns the number of idle sandboxes.
func (r *Runtime) Idle() int {
	r.pool.mu.Lock()
	defer r.pool.mu.Unlock()
	return len(r.pool.idle)
}

// Claim takes a sandbox as Prepare does.
func (r *Runtime) Claim(id ci.AttemptID) string { return r.claimSandbox(r.stateOf(id), "") }

// Answer sets the timeout of engine requests.
func (r *Runtime) Answer(within time.Duration) { r.requestTimeout = within }

// Later advances the image ledger's clock.
func (r *Runtime) Later(by time.Duration) {
	r.ledger.now = func() time.Time { return time.Now().Add(by) }
}

// ShutOut is deniedToUser.
var ShutOut = deniedToUser

// BuildParts is buildParts.
var BuildParts = buildParts
