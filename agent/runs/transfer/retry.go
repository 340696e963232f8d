// Package transfer holds, awaits and retries what steps leave for steps on other hosts: cache versions and images.
// Its callers store the items and move their bytes. It takes no lock, so a host that waits can always serve an upload.
package transfer

import (
	"context"
	"errors"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	// MaxOutage outlasts the restart of an agent or the election of a leader.
	MaxOutage = 45 * time.Second
	// noticeTime is how long a try takes to notice an outage. For the rest of its time, it was working.
	noticeTime = 15 * time.Second
	pause      = time.Second
)

// Lost is the reason why an item will never be available.
type Lost string

func (e Lost) Error() string { return string(e) }

// IsLost reports whether err wraps a Lost.
func IsLost(err error) bool {
	_, lost := errors.AsType[Lost](err)
	return lost
}

// Retry repeats try until it succeeds, its item is Lost, ctx ends, or the outage has lasted for limit. It returns the last error.
// The outage begins with the first failure, and omits the time in which later tries were working. A slow transfer
// therefore survives the same faults as a fast one.
func Retry(ctx context.Context, limit time.Duration, try func() error) error {
	var outage time.Duration
	err := try()
	for err != nil && !IsLost(err) && outage < limit && retry.Pause(ctx, pause) {
		began := time.Now()
		err = try()
		outage += pause + min(time.Since(began), noticeTime)
	}
	return err
}
