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
	"github.com/slipway-ci/slipway/agent/upgrade"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// checkWithin bounds how long a new program may take to look around.
	checkWithin = time.Minute
	// trialWithin is how long it may take until a coordinator has taken it.
	trialWithin = 2 * time.Minute
)

// errTrial is why a trial is over that no coordinator has taken in time.
var errTrial = errors.New("it did not register with a coordinator within " + trialWithin.String())

// tryAgent runs the agent. Where this program is new here, and does not come up, the
// old one goes on; where another one has taken its place meanwhile, that does.
func tryAgent(ctx context.Context, cfg agent.Config) error {
	trial, err := upgrade.Begin(cfg.Dir)
	if err != nil {
		cfg.Log.Error("the agent continues with its current binary", "error", err)
	}
	if trial == nil {
		return goOn(agent.Run(ctx, cfg))
	}
	trying, end := context.WithCancelCause(ctx)
	defer end(nil)
	late := time.AfterFunc(trialWithin, func() { end(errTrial) })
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
		return goOn(err)
	case err == nil && ctx.Err() != nil:
		return trial.Pause()
	case err == nil:
		err = errTrial
	}
	cfg.Log.Error("the new binary does not start; rolling back to the old one", "error", err)
	return trial.Back(err)
}

// goOn goes on as the program that has taken the place of this one, if that is why
// the agent has ended.
func goOn(err error) error {
	if errors.Is(err, agent.ErrReplaced) {
		return upgrade.Again()
	}
	return err
}

// checkProgram has another program look whether it could do what this one does.
func checkProgram(ctx context.Context, path string) error {
	ctx, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, append(os.Args[1:len(os.Args):len(os.Args)], "--check")...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return ci.Errorf(ci.Invalid, "the new binary cannot run here: %w: %s", err, strings.TrimSpace(fmt.Sprintf("%.400s", out)))
	}
	return nil
}
