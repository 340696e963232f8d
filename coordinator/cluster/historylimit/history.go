// Package historylimit scales the limits of the histories in the cluster's state.
//
// A history that is still filling looks like a leak, and some take a day to fill. The soak test
// therefore runs a binary with the build tag shorthistory, in which they fill within its warm-up.
// It is not a setting, because all coordinators of a cluster must prune the same rows.
package historylimit

import "time"

// The limits under the build tag shorthistory.
const (
	ShortRows  = 8
	ShortBytes = 32 << 10
	ShortAge   = 5 * time.Minute
)
