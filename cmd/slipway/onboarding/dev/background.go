package dev

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/mod/semver"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/version"
)

// This file starts the fleet that a try leaves running, and decides when a later try replaces it.

const (
	idleFlag = "idle-timeout"
	// tryIdleTimeout is how long that fleet stays without a command or an active run.
	tryIdleTimeout = 10 * time.Minute
	// startPollInterval adds to the time of every first try.
	startPollInterval = 5 * time.Millisecond
)

// startInBackground starts `slipway dev` in a session of its own, and waits for its announcement.
func startInBackground(ctx context.Context, dir string) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("cannot start a fleet: %w", err)
	}
	logName := filepath.Join(dir, "fleet.log")
	log, err := os.Create(logName)
	if err != nil {
		return fmt.Errorf("cannot start a fleet: %w", err)
	}
	defer log.Close()
	cmd := exec.CommandContext(context.WithoutCancel(ctx), self, "dev", "--data", dir, "--listen", "127.0.0.1:0", "--"+idleFlag, tryIdleTimeout.String())
	cmd.Dir, cmd.Env = "/", startEnvironment()
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	if err != nil {
		return fmt.Errorf("cannot start a fleet: %w", err)
	}
	for retry.Pause(ctx, startPollInterval) {
		a, _ := cli.LoadAnnouncement() // nil until the fleet is ready
		if a != nil && a.PID == cmd.Process.Pid {
			return cmd.Process.Release()
		}
		exited, _ := syscall.Wait4(cmd.Process.Pid, nil, syscall.WNOHANG, nil) // 0 while it runs
		if exited > 0 && isLocked(dir) {
			return inUseError(dir) // another try was faster
		}
		if exited > 0 {
			text, _ := os.ReadFile(logName)
			return fmt.Errorf("the fleet on this machine has failed: %s", strings.TrimPrefix(strings.TrimSpace(string(text)), "error: "))
		}
	}
	return errors.Join(ctx.Err(), cmd.Process.Signal(os.Interrupt))
}

// startEnvironment returns the environment that this process had before it selected an engine.
var startEnvironment = sync.OnceValue(os.Environ)

// canUseEngine reports whether a fleet would find a Docker engine.
func canUseEngine(ctx context.Context) bool {
	startEnvironment()
	usesDefault := os.Getenv("DOCKER_HOST") == "" && diagnoseEngine("") == nil // that spares a call of the Docker client
	return usesDefault || UseDockerContext(ctx) == nil && diagnoseEngine(os.Getenv("DOCKER_HOST")) == nil
}

// ownIdentity returns the fields of an announcement that isOutdated compares.
func ownIdentity() (release string, modified time.Time, settings string) {
	binary, err := os.Stat("/proc/self/exe")
	if err == nil {
		modified = binary.ModTime()
	}
	read := slices.DeleteFunc(slices.Clone(startEnvironment()), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return !slices.Contains(passedOn, name) && !strings.HasPrefix(name, "DOCKER_") && !strings.HasPrefix(name, "SSL_CERT_")
	})
	slices.Sort(read)
	return version.Version, modified, fmt.Sprintf("%.8x", sha256.Sum256([]byte(strings.Join(read, "\x00"))))
}

// isOutdated reports whether this binary is newer than a fleet's, or would start the fleet with another engine or proxy.
// An older binary never replaces a fleet, because it may be unable to read the data.
func isOutdated(a *cli.Announcement) bool {
	release, modified, settings := ownIdentity()
	order := semver.Compare(release, a.Version)
	if order == 0 {
		order = modified.Compare(a.Modified)
	}
	return order > 0 || order == 0 && settings != a.Settings
}

// removeStaleAnnouncement removes the announcement of a killed fleet, whose process ID may be another's by now.
// The caller holds the lock of dir.
func removeStaleAnnouncement(dir string) {
	a, _ := cli.LoadAnnouncement() // nil on an error
	if a != nil && a.DataDir == dir {
		_ = os.Remove(cli.AnnouncementPath()) // a new fleet replaces it anyway
	}
}

// replaceTryFleet stops the fleet that a try has left in a data directory, unless it has active runs. It reports whether it did.
func replaceTryFleet(ctx context.Context, dir string) bool {
	dir, err := dataPath(dir)
	a, _ := cli.LoadAnnouncement() // nil on an error
	return err == nil && a != nil && a.IdleSeconds > 0 && a.DataDir == dir && !isBusy(ctx, *a) && stopFleet(ctx, a) == nil
}
