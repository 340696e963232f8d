package remote

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
)

// signalExit plus a signal's number is the exit code that a shell reports for a process that the signal has killed.
const signalExit = 128

// UntilHangUp calls use, and lets it close its session when the terminal or the output's reader has gone.
// SIGHUP and SIGPIPE would kill the process first. The former cancels the context, and the latter fails the write.
func UntilHangUp(ctx context.Context, use func(context.Context) error) error {
	pipes := make(chan os.Signal, 1)
	signal.Notify(pipes, syscall.SIGPIPE)
	defer signal.Stop(pipes)
	attached := ctx
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		var stop func()
		attached, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
	}
	err := use(attached)
	write, isPath := errors.AsType[*os.PathError](err) // unlike the error of a connection
	switch {
	case attached.Err() != nil && ctx.Err() == nil:
		return &cli.ExitError{Code: signalExit + int(syscall.SIGHUP)}
	case isPath && errors.Is(write, syscall.EPIPE):
		return &cli.ExitError{Code: signalExit + int(syscall.SIGPIPE)}
	}
	return err
}
