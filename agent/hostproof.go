package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/agent/fleet/hostprobe"
)

// unprovenFile exists in the data directory from an agent's first start until it has passed its proof.
const unprovenFile = "unproven"

// newProof returns nil unless the host has joined and has never passed. One that has run before keeps working
// through a restart during an outage of the bucket. Call it before the supervisor creates its journal.
func (a *agent) newProof() (*hostprobe.Proof, error) {
	absent := func(name string) bool {
		_, err := os.Stat(filepath.Join(a.cfg.Dir, name))
		return errors.Is(err, fs.ErrNotExist)
	}
	proven := !absent("journal") && absent(unprovenFile)
	if a.cfg.Kit == nil || proven {
		return nil, nil
	}
	err := os.WriteFile(filepath.Join(a.cfg.Dir, unprovenFile), nil, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot use the data directory: %w", err)
	}
	return hostprobe.NewProof(hostprobe.ProofConfig{
		Execute:   func(ctx context.Context) error { return hostprobe.Execute(ctx, filepath.Join(a.cfg.Dir, "work")) },
		Connected: func(ctx context.Context) error { return a.session.Connected(ctx) },
		Bucket:    a.checkBucket,
		Changed:   func() { a.sup.Nudge() },
		Log:       a.cfg.Log,
	}), nil
}

// prove runs the proof, and then waits until ctx ends.
func (a *agent) prove(ctx context.Context) error {
	passed := a.health.proof.Run(ctx)
	if passed {
		_ = os.Remove(filepath.Join(a.cfg.Dir, unprovenFile)) // otherwise the next start repeats the proof
	}
	<-ctx.Done()
	return nil
}
