package ratelimit

import (
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// warnBelow is the share of the hourly requests below which a budget has a warning.
const warnBelow = 0.2

// Budget is what remains of the rate limits of a token, or of one installation of an App.
type Budget struct {
	Forge string
	// Account is the owner of an installation. It is empty for a token.
	Account string
	// Links are those that share the budget.
	Links []ci.RepoID

	// Requests is the hourly limit. RequestsLeft returns to it at Reset.
	Requests, RequestsLeft int
	Reset                  time.Time
	// Writes is the limit for any 60 minutes. GitHub does not report WritesLeft, so it counts only this coordinator's writes.
	Writes, WritesLeft int
	// RefusedUntil is the end of a limit that the forge has imposed, or zero.
	RefusedUntil time.Time
}

// Reporter is a forge that knows its budgets.
type Reporter interface {
	// Budget returns the budget for a repository, unless the forge has not reported a limit for it.
	Budget(repo string) (Budget, bool)
}

// Warning says that the budget is nearly or entirely spent, and what helps. Otherwise it is empty.
func (b Budget) Warning() string {
	name := "forge " + b.Forge
	if b.Account != "" {
		name += " (" + b.Account + ")"
	}
	switch {
	case !b.RefusedUntil.IsZero():
		return fmt.Sprintf("%s has reached a rate limit and refuses some requests until %s; Slipway catches up afterwards", name, clock(b.RefusedUntil))
	case float64(b.RequestsLeft) < warnBelow*float64(b.Requests):
		return fmt.Sprintf("%s has %d of %d requests left until %s, and no run starts without them; give Slipway an App or an account of its own",
			name, b.RequestsLeft, b.Requests, clock(b.Reset))
	case b.Writes-b.WritesLeft >= writesWarning:
		return fmt.Sprintf("%s has %d of %d hourly writes left, so comments may be late; report fewer statuses of steps, or combine workflows",
			name, b.WritesLeft, b.Writes)
	}
	return ""
}

func clock(t time.Time) string { return t.UTC().Format("15:04 MST") }
