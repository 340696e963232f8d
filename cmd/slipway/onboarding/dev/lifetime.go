package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/dirlock"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// This file ends a fleet: when it is idle, when its data is gone, and on `slipway dev stop`.

const (
	lifetimeInterval = time.Second
	// idleChecks is how often a fleet looks for active runs within its idle timeout.
	idleChecks       = 60
	stopPollInterval = 20 * time.Millisecond
)

// runWhileNeeded runs the fleet until ctx ends, its data directory is deleted, or it has been idle for too long.
func (f *devFleet) runWhileNeeded(ctx context.Context) error {
	lock, err := os.Stat(f.data.path("lock"))
	if err != nil {
		return fmt.Errorf("cannot use the data directory: %w", err)
	}
	running, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	var gone error
	watcher.Go(func() {
		defer stop()
		idle := idleClock{timeout: f.opt.idle, active: time.Now()}
		for retry.Pause(running, lifetimeInterval) && !idle.expired(running) {
			current, err := os.Stat(f.data.path("lock"))
			if errors.Is(err, os.ErrNotExist) || err == nil && !os.SameFile(lock, current) {
				gone = fmt.Errorf("the data directory %s was deleted", f.data.dir)
				return
			}
		}
	})
	err = f.run(running)
	stop()
	watcher.Wait()
	return errors.Join(gone, err)
}

// idleClock measures the time since the last command or active run. With a timeout of 0, it never expires.
type idleClock struct {
	timeout         time.Duration
	active, checked time.Time
}

func (c *idleClock) expired(ctx context.Context) bool {
	if c.timeout == 0 || time.Since(c.checked) < c.timeout/idleChecks {
		return false
	}
	c.checked = time.Now()
	a, _ := cli.LoadAnnouncement() // nil on an error
	file, err := os.Stat(cli.AnnouncementPath())
	if err == nil && a != nil && a.PID == os.Getpid() { // no command can find a fleet that another has displaced
		if file.ModTime().After(c.active) {
			c.active = file.ModTime()
		}
		if isBusy(ctx, *a) {
			c.active = time.Now()
		}
	}
	return time.Since(c.active) > c.timeout
}

// isBusy reports whether a fleet has a run that is queued or running. A fleet that does not answer has none.
func isBusy(ctx context.Context, a cli.Announcement) bool {
	cl, err := dial(a)
	if err != nil {
		return false
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	res, _ := cl.Runs().ListRuns(ctx, &pb.ListRunsRequest{SkipArchive: true, Limit: 100})
	return slices.ContainsFunc(res.GetRuns(), func(r *pb.Run) bool { return !r.GetFinal() && r.GetState() != string(ci.RunBlocked) })
}

// isLocked reports whether a fleet is using a data directory. Unlike a process ID, the lock cannot outlive the fleet.
func isLocked(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "lock"))
	if err != nil {
		return false
	}
	lock, err := dirlock.Take(filepath.Join(dir, "lock"))
	if err == nil {
		_ = lock.Release() // the end of the process does the same
	}
	return errors.Is(err, dirlock.ErrHeld)
}

// stopFleet stops a fleet as Ctrl-C does, and waits for its end.
func stopFleet(ctx context.Context, a *cli.Announcement) error {
	err := syscall.Kill(a.PID, syscall.SIGINT)
	if err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("cannot stop the fleet (process %d): %w", a.PID, err)
	}
	for isLocked(a.DataDir) {
		if !retry.Pause(ctx, stopPollInterval) {
			return ctx.Err()
		}
	}
	return nil
}

func stopCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "stop",
		Short: "Stop the fleet on this machine",
		Long: `Stop the fleet that "slipway try" has left running, or that of "slipway dev", as Ctrl-C would.
Its running steps are canceled, and its data stays. It is no error if no fleet is running.`,
		Example: "  slipway dev stop",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			a, err := cli.LoadAnnouncement()
			running := a != nil && isLocked(a.DataDir)
			text := "no fleet is running"
			if running {
				text, err = "stopped the fleet", stopFleet(cmd.Context(), a)
			}
			if err != nil {
				return err
			}
			result := struct {
				Stopped bool `json:"stopped"`
			}{running}
			return env.PrintValue(result, "", func() error {
				_, err := fmt.Fprintln(env.Out, text)
				return err
			})
		},
	}
}
