// Package stepupload is `slipway step upload` and `slipway step annotate`: it leaves a step's dynamic steps and notes
// where the agent collects them. The CLI and the init of containers share it.
package stepupload

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

const (
	// FileName is the file in $SLIPWAY_REPORT_DIR that holds the steps.
	FileName = "steps.yaml"
	// MaxBytes is its maximum size.
	MaxBytes = 1 << 20
	// ToolsEnv names the directory with the `slipway` command that an agent gives
	// a step. Only agents that collect dynamic steps set it.
	ToolsEnv = "SLIPWAY_TOOLS"
)

// Upload stores the content of a file, or of stdin if file is "" or "-".
func Upload(file string, stdin io.Reader, getenv func(string) string) error {
	dir := getenv("SLIPWAY_REPORT_DIR")
	switch {
	case dir == "":
		return errors.New("`slipway step upload` works only inside a step")
	case getenv(ToolsEnv) == "":
		return errors.New("this step's agent does not support dynamic steps: upgrade it")
	}
	if file != "" && file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return err
		}
		defer f.Close()
		stdin = f
	}
	text, err := io.ReadAll(io.LimitReader(stdin, MaxBytes+1))
	switch {
	case err != nil:
		return fmt.Errorf("cannot read the steps: %w", err)
	case len(text) > MaxBytes:
		return fmt.Errorf("the steps have more than %d KiB", MaxBytes>>10)
	case len(bytes.TrimSpace(text)) == 0:
		// A shell hides the failure of the generator before the pipe.
		return errors.New("the input is empty; upload `steps: []` if there is nothing to add")
	}
	out, err := os.OpenFile(filepath.Join(dir, FileName), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return errors.New("this step has already uploaded steps; send all of them in one upload")
	}
	if err != nil {
		return err
	}
	_, err = out.Write(text)
	return errors.Join(err, out.Chmod(0o644), out.Close()) // the agent may be another user
}
