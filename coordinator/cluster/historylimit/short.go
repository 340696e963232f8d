//go:build shorthistory

package historylimit

import "time"

// Rows returns how many rows a history with this limit retains.
func Rows(limit int) int { return min(limit, ShortRows) }

// Age returns how long a history with this limit retains a row.
func Age(limit time.Duration) time.Duration { return min(limit, ShortAge) }

// Bytes returns the size of a cache with this limit.
func Bytes(limit int) int { return min(limit, ShortBytes) }
