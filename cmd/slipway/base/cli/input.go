package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// Confirm asks a person before something that cannot be undone.
func (env *Env) Confirm(ctx context.Context, what string) error {
	if env.Yes {
		return nil
	}
	if in, ok := env.In.(*os.File); !ok || !render.IsTerminal(in) {
		return Usagef("cannot ask whether to %s: there is no terminal; confirm with --yes", what)
	}
	fmt.Fprintf(env.Err, "Really %s? Type yes: ", what)
	var answer string
	err := orDone(ctx, func() error {
		_, err := fmt.Fscanln(env.In, &answer)
		return err
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil || answer != "yes" {
		return &ExitError{Code: ExitCanceled, Err: errors.New("nothing was changed")}
	}
	return nil
}

// Ask asks a question whose default answer is no. Standard input must be a terminal, which delivers one line at a time.
func (env *Env) Ask(ctx context.Context, question string) (bool, error) {
	if env.Yes {
		return true, nil
	}
	fmt.Fprintf(env.Err, "%s [y/N] ", question)
	var line string
	err := orDone(ctx, func() (err error) {
		line, err = bufio.NewReader(env.In).ReadString('\n')
		return err
	})
	if errors.Is(err, io.EOF) {
		fmt.Fprintln(env.Err)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	answer := strings.ToLower(strings.TrimSpace(line))
	return answer == "y" || answer == "yes", nil
}

// CanAsk reports whether a user can see and answer a question, and has not passed --yes.
func (env *Env) CanAsk() bool {
	in, isFile := env.In.(*os.File)
	out, showsQuestion := env.Err.(*os.File)
	return !env.Yes && isFile && showsQuestion && render.IsTerminal(in) && render.IsTerminal(out)
}

// ReadWorkflow reads a workflow file, or standard input if path is "-".
func (env *Env) ReadWorkflow(ctx context.Context, path string) ([]byte, error) {
	if path == "-" {
		var text []byte
		err := orDone(ctx, func() (err error) {
			text, err = io.ReadAll(io.LimitReader(env.In, 2<<20)) // above the format's own cap, which complains
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("cannot read the workflow from standard input: %w", err)
		}
		return text, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the workflow: %w", err)
	}
	return text, nil
}

// orDone does what may wait for a person for ever, as reading a terminal does, until
// ctx ends: Ctrl-C would be of no use else.
func orDone(ctx context.Context, wait func() error) error {
	over := make(chan error, 1)
	lifecycle.NewTasks(context.Background()).Go("input", func(context.Context) { over <- wait() })
	select {
	case err := <-over:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
