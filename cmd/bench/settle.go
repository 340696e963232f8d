package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	// settled is the share of the processors' time that may be in use when a figure begins.
	settled = 0.1
	// unsettled is the most that a figure waits for that, on a host that has other work.
	unsettled = 15 * time.Second
)

// settle waits for the machine to be quiet: a fleet that has just started, or run steps in
// containers, makes networks ahead for some seconds, which is no part of the next figure.
func settle(ctx context.Context) error {
	for end := time.Now().Add(unsettled); time.Now().Before(end); {
		busy, all, err := ticks()
		if err != nil {
			return err
		}
		if err := retry.Sleep(ctx, 300*time.Millisecond); err != nil {
			return err
		}
		busyNow, allNow, err := ticks()
		if err != nil || float64(busyNow-busy) <= settled*float64(allNow-all) {
			return err
		}
	}
	return nil
}

// ticks are those of all processors since the boot: in use, and all.
func ticks() (busy, all int64, err error) {
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, 0, err
	}
	var user, nice, system, idle, disk int64
	if _, err := fmt.Sscanf(string(stat), "cpu %d %d %d %d %d", &user, &nice, &system, &idle, &disk); err != nil {
		return 0, 0, fmt.Errorf("cannot read /proc/stat: %w", err)
	}
	busy = user + nice + system
	return busy, busy + idle + disk, nil
}
