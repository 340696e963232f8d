package installer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/deploy"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	unit      = "slipway-coordinator.service"
	localUnit = "/etc/systemd/system/" + unit
	// stopTimeout is how long a temporary coordinator may take to exit before it is killed.
	stopTimeout = 15 * time.Second
)

// monitor returns an error once the coordinator that it watches has exited.
type monitor func(context.Context) error

func run(ctx context.Context, name string, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil {
		return "", ci.Errorf(ci.Internal, "%s failed: %w: %s", name, err, text)
	}
	return text, nil
}

// unitProperty returns a property of the unit, or "" if systemd does not know it.
func unitProperty(ctx context.Context, name string) string {
	value, _ := run(ctx, "systemctl", "show", "--value", "--property", name, unit)
	return value
}

// enableService installs the unit unless the package has, and enables it.
func (h *host) enableService(ctx context.Context) error {
	if unitProperty(ctx, "UnitFileState") == "enabled" {
		return nil
	}
	h.changed = true
	packaged := exists("/usr/lib/systemd/system/"+unit) || exists("/lib/systemd/system/"+unit)
	if !packaged {
		err := h.create(localUnit, deploy.CoordinatorUnit, 0o644)
		if err != nil {
			return err
		}
	}
	_, err := run(ctx, "systemctl", "enable", unit) // it also reloads the units
	return err
}

// startService starts the unit unless it is active.
func (h *host) startService(ctx context.Context) (monitor, error) {
	if !h.serviceActive(ctx) {
		h.changed = true
		_, _ = run(ctx, "systemctl", "reset-failed", unit) // zeroes NRestarts; it fails if the unit is not loaded
		// A blocking start may never return, because the unit restarts without limit.
		_, err := run(ctx, "systemctl", "start", "--no-block", unit)
		if err != nil {
			return nil, err
		}
	}
	restarts := unitProperty(ctx, "NRestarts")
	return func(ctx context.Context) error {
		alive := unitProperty(ctx, "NRestarts") == restarts && unitProperty(ctx, "ActiveState") != "failed"
		if alive || ctx.Err() != nil {
			return nil
		}
		log, _ := run(ctx, "journalctl", "--no-pager", "--output", "cat", "--lines", "15", "--unit", unit)
		return ci.Errorf(ci.Internal, "the coordinator has exited; correct the cause and repeat the command:\n%s", log)
	}, nil
}

func (h *host) serviceActive(ctx context.Context) bool {
	if !h.systemd {
		return false
	}
	state := unitProperty(ctx, "ActiveState")
	return state == "active" || state == "activating"
}

// startTemporary runs the coordinator as a child process until stop is called.
func (h *host) startTemporary(ctx context.Context) (exited monitor, stop func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	var log bytes.Buffer
	cmd := exec.CommandContext(ctx, h.program, "coordinator", "--config", h.configFile, "--log-level", "warn")
	cmd.Env = append(os.Environ(), h.environment()...)
	cmd.Stderr = &log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopTimeout
	err = cmd.Start()
	if err != nil {
		cancel()
		return nil, nil, fmt.Errorf("cannot start the coordinator: %w", err)
	}
	done := make(chan error, 1)
	var waiting sync.WaitGroup
	waiting.Go(func() { done <- cmd.Wait() })
	exited = func(context.Context) error {
		select {
		case err := <-done:
			return errors.Join(ci.Errorf(ci.Internal, "the coordinator has exited; correct the cause and repeat the command:\n%s", strings.TrimSpace(log.String())), err)
		default:
			return nil
		}
	}
	stop = func() {
		cancel()
		waiting.Wait()
	}
	return exited, stop, nil
}
