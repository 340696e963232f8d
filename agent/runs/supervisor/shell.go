package supervisor

import (
	"context"
	"errors"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/relay"
	"github.com/slipway-ci/slipway/agent/runs/stepshell"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/base/scriptshell"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	probeWait     = 2 * time.Second
	probeInterval = 5 * time.Millisecond
	// listenWait is how long a started step may take to serve shells.
	listenWait = 30 * time.Second
)

func (w *worker) shellConfig(e *Entry) stepshell.Config {
	cfg := stepshell.Config{Dir: w.reportDir(), Token: id.Hash("shell " + e.Token)}
	if debug := e.Assignment.Step.Debug; debug != nil {
		cfg.Debug = true
		cfg.NoRun = debug.NoRun
		cfg.Timeout = debug.Timeout
	}
	if cfg.Debug && e.Assignment.Step.Run != "" {
		cfg.Prelude = stepshell.PreludeFor(scriptshell.Plain(e.Assignment.Step.Shell))
	}
	return cfg
}

// Shell answers a coordinator's request about a shell in a step.
func (s *Supervisor) Shell(ctx context.Context, req orders.ShellRequest) (orders.ShellResponse, error) {
	switch {
	case req.Probe:
		return s.probeShell(ctx, req.Attempt)
	case req.Exec != nil:
		return orders.ShellResponse{}, s.openShell(&req)
	}
	res, err := s.sessions.Serve(ctx, &req.ConsoleRequest)
	if err != nil {
		return orders.ShellResponse{}, err
	}
	return orders.ShellResponse{ConsoleResponse: *res}, nil
}

// runningWorker returns the worker of an attempt whose step runs, and the step's shells. Otherwise both are nil.
func (s *Supervisor) runningWorker(attempt ci.AttemptID) (*worker, *shellUse) {
	s.mu.Lock()
	w := s.workers[attempt]
	s.mu.Unlock()
	if w == nil {
		return nil, nil
	}
	use := w.shells.Load()
	if use == nil {
		return nil, nil
	}
	return w, use
}

func (s *Supervisor) probeShell(ctx context.Context, attempt ci.AttemptID) (orders.ShellResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, probeWait)
	defer cancel()
	for {
		w, use := s.runningWorker(attempt)
		if w != nil && use.server.Ping() == nil {
			return orders.ShellResponse{Ready: true, ImageDigest: w.progress().ImageDigest}, nil
		}
		if retry.Pause(ctx, probeInterval) {
			continue
		}
		if w != nil && time.Since(use.started) > listenWait {
			return orders.ShellResponse{}, ci.Errorf(ci.Conflict,
				"step %s accepts no shells: it runs without slipway-init", w.assigned.Step.ID)
		}
		return orders.ShellResponse{}, nil
	}
}

// openShell starts a command, once per session. The session outlives the attempt, so that its last output can be read.
func (s *Supervisor) openShell(req *orders.ShellRequest) error {
	w, use := s.runningWorker(req.Attempt)
	if w == nil {
		return ci.Errorf(ci.Conflict, "the step has ended")
	}
	session, fresh, err := s.sessions.Open(&req.ConsoleRequest)
	if err != nil || !fresh {
		return err
	}
	conn, err := use.server.Open(stepshell.Request{Session: req.Session, Command: req.Exec.Command, Terminal: (*stepshell.Size)(req.Exec.Terminal)})
	if err != nil {
		session.Close()
		return ci.Errorf(ci.Conflict, "cannot reach the step: %w", err)
	}
	session.SetInput(relay.Input{Conn: conn, Resize: func(_ context.Context, size *service.TerminalSize) {
		use.server.Resize(req.Session, stepshell.Size(*size))
	}, OnData: use.touch})
	s.mu.Lock()
	tasks := s.tasks
	s.mu.Unlock()
	err = session.Run(tasks, func(ctx context.Context) error {
		defer use.enter()()
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		code, err := stepshell.ReadFrames(conn, func(f stepshell.Frame) error {
			if f.Busy || len(f.Data) > 0 {
				use.touch()
			}
			if f.StepExit != nil && use.server.Debug {
				failure, err := use.judge(ctx, *f.StepExit)
				if err != nil {
					return err
				}
				f.Data = use.resultLine(failure, req.Exec.Terminal != nil)
			}
			_, err := session.Output(ctx, f.Stderr).Write(f.Data)
			return err
		})
		if err != nil {
			return errors.New(use.whyClosed())
		}
		session.Exit(code)
		<-ctx.Done() // a debug run's host may stop with it, so it lasts until the client has the output
		return nil
	})
	if err != nil {
		_ = conn.Close()
	}
	return err
}
