package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/wire"
)

// Exit codes, documented in docs/reference/cli.md and stable.
const (
	ExitOK          = 0
	ExitFailed      = 1
	ExitUsage       = 2
	ExitCanceled    = 3
	ExitTimedOut    = 4
	ExitNotFound    = 5
	ExitAuth        = 6
	ExitLint        = 7
	ExitUnavailable = 8
	ExitInfra       = 9
	ExitIncomplete  = 10
	ExitInterrupted = 130
)

// ExitError ends the program with a code of its own; a nil err prints nothing.
type ExitError struct {
	Code int
	Err  error
}

func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

func (e *ExitError) Unwrap() error { return e.Err }

// Usagef is an error in the words of the command line itself.
func Usagef(format string, args ...any) error {
	return &ExitError{Code: ExitUsage, Err: fmt.Errorf(format, args...)}
}

// ExitCode prints err for a person and returns the code it stands for.
func (env *Env) ExitCode(ctx context.Context, err error) int {
	if err == nil {
		return ExitOK
	}
	problems, isProblems := errors.AsType[spec.Problems](err)
	if isProblems {
		fmt.Fprintln(env.Err, problems.Error())
		return ExitLint
	}
	ce, isExit := errors.AsType[*ExitError](err)
	if isExit {
		if ce.Err != nil {
			env.complain(ce.Err)
		}
		return ce.Code
	}
	// A connection that takes too long is a deadline exceeded, too.
	if env.late != nil && env.late() && errors.Is(err, context.DeadlineExceeded) {
		env.complain(fmt.Errorf("gave up after %s (--timeout): %w", env.timeout, err))
		return ExitTimedOut
	}
	if ctx.Err() != nil || errors.Is(err, context.Canceled) {
		return ExitInterrupted
	}
	if faults := wire.Problems(err); len(faults) > 0 {
		env.complainAbout(err, faults)
		return ExitLint
	}
	env.complain(err)
	return KindCode(err)
}

func (env *Env) complain(err error) {
	fmt.Fprintln(env.Err, env.Style(env.Err).Red("error:"), err)
}

// complainAbout prints the faults of a workflow file that the server found.
func (env *Env) complainAbout(err error, faults []*pb.Problem) {
	headline, _, _ := strings.Cut(err.Error(), "\n") // the faults follow, in more detail
	env.complain(errors.New(headline))
	for _, p := range faults {
		fmt.Fprintf(env.Err, "\n%s:%d:%d: %s: %s\n", p.GetFile(), p.GetLine(), p.GetColumn(), p.GetSeverity(), p.GetMessage())
		if p.GetExcerpt() != "" {
			fmt.Fprintln(env.Err, p.GetExcerpt())
		}
		if p.GetHint() != "" {
			fmt.Fprintln(env.Err, "  "+p.GetHint())
		}
	}
}

// KindCode maps what kind of failure it was to the exit code.
func KindCode(err error) int {
	known, isKnown := errors.AsType[*ci.Error](err)
	if !isKnown { // a stream's error is not converted yet
		known, isKnown = errors.AsType[*ci.Error](wire.FromConnect(err))
	}
	if !isKnown {
		return ExitUsage // flags, files and arguments: the caller can mend it
	}
	switch known.Kind {
	case ci.NotFound:
		return ExitNotFound
	case ci.Unauthenticated, ci.Forbidden:
		return ExitAuth
	case ci.Unavailable, ci.Exhausted:
		return ExitUnavailable
	case ci.Internal:
		return ExitInfra
	case ci.Canceled:
		return ExitInterrupted
	case ci.Invalid, ci.Conflict, ci.Unsupported:
		return ExitUsage
	}
	return ExitInfra
}
