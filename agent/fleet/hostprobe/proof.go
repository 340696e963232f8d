package hostprobe

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
)

const (
	// tryTimeout limits one try of a test.
	tryTimeout = 10 * time.Second
	// bucketGrace is how long failures are not reported, because temporary credentials arrive after the registration.
	bucketGrace = 5 * time.Second
)

// ProofConfig is what a Proof needs.
type ProofConfig struct {
	Execute func(context.Context) error // runs a file in a workspace
	// Connected waits until the agent has registered.
	Connected func(context.Context) error
	Bucket    func(context.Context) error // writes and reads an object
	Changed   func()
	Log       *slog.Logger
}

// Proof keeps work off a new host until it has executed a file in a workspace and written to the bucket.
type Proof struct {
	cfg     ProofConfig
	decided chan struct{} // closed at the first result
	refusal atomic.Pointer[string]
}

// NewProof returns a Proof without a result.
func NewProof(cfg ProofConfig) *Proof { return &Proof{cfg: cfg, decided: make(chan struct{})} }

// Refusal returns why the host takes no work, or "". It is empty before the first result, for which Admit waits.
func (p *Proof) Refusal() string {
	refusal := p.refusal.Load()
	if refusal == nil {
		return ""
	}
	return *refusal
}

// Admit waits for the first result, and fails unless the host has passed.
func (p *Proof) Admit(ctx context.Context) error {
	select {
	case <-p.decided:
	case <-ctx.Done():
		return ctx.Err()
	}
	refusal := p.Refusal()
	if refusal != "" {
		return errors.New(strings.TrimPrefix(refusal, ci.UnhealthyPrefix))
	}
	return nil
}

// Run repeats each test until it passes. It returns false if ctx ends first.
func (p *Proof) Run(ctx context.Context) bool {
	if !p.repeat(ctx, p.cfg.Execute, ci.UnhealthyPrefix, 0) || p.cfg.Connected(ctx) != nil {
		return false
	}
	if !p.repeat(ctx, p.cfg.Bucket, hostfault.NoBucketPrefix, bucketGrace) {
		return false
	}
	p.report("")
	return true
}

func (p *Proof) repeat(ctx context.Context, test func(context.Context) error, prefix string, grace time.Duration) bool {
	delays := retry.Backoff{Initial: 100 * time.Millisecond, Max: 5 * time.Second}
	began := time.Now()
	for {
		limited, cancel := context.WithTimeout(ctx, tryTimeout)
		err := test(limited)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err == nil
		}
		// Only the first cause is reported: each names another file, and a new text is a write to the cluster's state.
		if time.Since(began) >= grace && !strings.HasPrefix(p.Refusal(), prefix) {
			p.cfg.Log.Warn("this new host takes no work until it passes its first check", "error", err)
			p.report(prefix + Line(err.Error()))
		}
		if !retry.Pause(ctx, delays.Next()) {
			return false
		}
	}
}

func (p *Proof) report(refusal string) {
	previous := p.refusal.Swap(&refusal)
	if previous == nil {
		close(p.decided)
	}
	p.cfg.Changed()
}

// Execute tests that a script in dir can be run, which a file system that is mounted noexec forbids.
func Execute(ctx context.Context, dir string) error {
	script := filepath.Join(dir, ".proof")
	err := os.MkdirAll(dir, 0o755)
	if err == nil {
		err = os.WriteFile(script, []byte("#!/bin/sh\n"), 0o700)
	}
	if err != nil {
		return fmt.Errorf("cannot write to %s: %w", dir, withoutPath(err))
	}
	defer func() { _ = os.Remove(script) }() // the next try would overwrite it
	err = exec.CommandContext(ctx, script).Run()
	// The kernel reports these after it has permitted the execution. A host for containers needs no shell, and a
	// concurrent fork can still hold the file open.
	if err == nil || errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ETXTBSY) {
		return nil
	}
	return fmt.Errorf("cannot execute a file in %s: %w; check that it is not mounted noexec", dir, withoutPath(err))
}
