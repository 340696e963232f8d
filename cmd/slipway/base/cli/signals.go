package cli

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// signalError is the cause of a context that a signal ended. Ctrl-C and
// SIGTERM mean different things to a fleet: one cancels its steps, the other
// lets them run on.
type signalError struct{ os.Signal }

func (e signalError) Error() string { return "got signal " + e.String() }

// sameSignal is how long a signal may arrive again without being meant as a
// second one: make and timeout each hand on what the whole group got already.
const sameSignal = time.Second

// OnSignals returns a context that ends with the first Ctrl-C or SIGTERM. A
// second one ends the program at once, with all that it would have put away.
func OnSignals() (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(context.Background())
	got := make(chan os.Signal, 2)
	signal.Notify(got, os.Interrupt, syscall.SIGTERM)
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("signals", func(own context.Context) {
		var first time.Time
		for {
			select {
			case sig := <-got:
				switch {
				case first.IsZero():
					first = time.Now()
					cancel(signalError{sig})
				case time.Since(first) > sameSignal:
					os.Exit(ExitInterrupted)
				}
			case <-own.Done():
				return
			}
		}
	})
	return ctx, func() {
		signal.Stop(got)
		cancel(nil)
		_ = tasks.Stop() // it cannot panic
	}
}

// Terminated reports whether SIGTERM ended the context, and not Ctrl-C.
func Terminated(ctx context.Context) bool {
	s, isSignal := errors.AsType[signalError](context.Cause(ctx))
	return isSignal && s.Signal == syscall.SIGTERM
}
