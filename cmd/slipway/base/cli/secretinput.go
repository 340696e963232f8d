package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/shared/ci"
)

// ReadSecret reads a secret from standard input, with a prompt and without echo on
// a terminal. A single line of text loses its line ending, as `echo` adds one;
// other input is returned unchanged.
func (env *Env) ReadSecret(ctx context.Context, prompt string) ([]byte, error) {
	read := func() ([]byte, error) { return io.ReadAll(io.LimitReader(env.In, ci.MaxSecretSize+1)) }
	if in, ok := env.In.(*os.File); ok && render.IsTerminal(in) {
		fd := int(in.Fd())
		if before, err := term.GetState(fd); err == nil {
			defer func() { _ = term.Restore(fd, before) }() // Ctrl-C would leave the echo off
		}
		fmt.Fprintf(env.Err, "%s (one line, not shown): ", prompt)
		defer fmt.Fprintln(env.Err)
		read = func() ([]byte, error) { return term.ReadPassword(fd) }
	}
	result := make(chan []byte, 1)
	err := orDone(ctx, func() error {
		value, err := read()
		result <- value
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("cannot read standard input: %w", err)
	}
	value := <-result
	if len(value) > ci.MaxSecretSize {
		return nil, Usagef("the value on standard input has more than %d KiB", ci.MaxSecretSize>>10)
	}
	if line, ok := bytes.CutSuffix(value, []byte("\n")); ok && utf8.Valid(line) && !bytes.ContainsAny(line, "\n\x00") {
		value = bytes.TrimSuffix(line, []byte("\r"))
	}
	if len(value) == 0 {
		return nil, Usagef("standard input is empty; pipe the value in, or redirect it from a file")
	}
	return value, nil
}
