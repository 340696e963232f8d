package agentd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/agent"
	"github.com/slipway-ci/slipway/agent/fleet/upgrade"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// checkTimeout limits a new binary's check of the configuration.
	checkTimeout = time.Minute
	// trialTimeout is how long a new binary has to register with a coordinator.
	trialTimeout = 2 * time.Minute
)

// errTrial means that a new binary did not register in time.
var errTrial = errors.New("it did not register with a coordinator within " + trialTimeout.String())

// tryAgent runs the agent. If this binary is new and fails to start, it rolls back to the old one. If an upgrade
// replaces this binary, it executes the new one.
func tryAgent(ctx context.Context, cfg agent.Config) error {
	trial, err := upgrade.Begin(cfg.Dir)
	if err != nil {
		cfg.Log.Error("the agent continues with its current binary", "error", err)
	}
	if trial == nil {
		return execIfReplaced(agent.Run(ctx, cfg))
	}
	trying, end := context.WithCancelCause(ctx)
	defer end(nil)
	late := time.AfterFunc(trialTimeout, func() { end(errTrial) })
	defer late.Stop()
	var passed atomic.Bool
	ready := cfg.Ready
	cfg.Ready = func(i agent.Info) {
		late.Stop()
		if err := trial.Passed(); err != nil {
			cfg.Log.Error("the next start rolls back to the old binary", "error", err)
		}
		passed.Store(true)
		cfg.Log.Info("this agent runs a new binary", "version", cfg.Version)
		ready(i)
	}
	err = agent.Run(trying, cfg)
	switch {
	case passed.Load():
		return execIfReplaced(err)
	case err == nil && ctx.Err() != nil:
		return trial.Pause()
	case err == nil:
		err = errTrial
	}
	cfg.Log.Error("the new binary does not start; rolling back to the old one", "error", err)
	return trial.Back(err)
}

// execIfReplaced executes the new binary if the agent has stopped for an upgrade.
func execIfReplaced(err error) error {
	if errors.Is(err, agent.ErrReplaced) {
		return upgrade.Again()
	}
	return err
}

// checkBinary asks another binary whether it can run this agent.
func checkBinary(ctx context.Context, path string) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, append(os.Args[1:len(os.Args):len(os.Args)], "--check")...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return ci.Errorf(ci.Invalid, "the new binary cannot run here: %w: %s", err, strings.TrimSpace(fmt.Sprintf("%.400s", out)))
	}
	return nil
}
