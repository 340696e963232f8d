// Package stepmask implements `slipway step mask`. The command appends a value to a file in the step's
// report directory. The agent reads that file before it reads anything else that the step has written,
// so the value is masked from the moment the command returns, also if the agent is restarting.
package stepmask

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// File has one value in base64 on each line. The agent creates it.
	File = "masks"
	// MaxValue limits the bytes of one value.
	MaxValue = 64 << 10
	// MaxFile limits the bytes of File.
	MaxFile = 256 << 10
)

// Add is `slipway step mask`. It masks all of stdin as one value.
func Add(args []string, stdin io.Reader, getenv func(string) string) error {
	dir := getenv("SLIPWAY_REPORT_DIR")
	switch {
	case len(args) > 0:
		return errors.New("`slipway step mask` reads the value from standard input, because other processes can see arguments")
	case dir == "":
		return errors.New("`slipway step mask` works only inside a step")
	}
	value, err := io.ReadAll(io.LimitReader(stdin, MaxValue+1))
	switch {
	case err != nil:
		return err
	case len(value) > MaxValue:
		return fmt.Errorf("the value has more than %d KiB", MaxValue>>10)
	case len(bytes.TrimSpace(value)) == 0: // a shell hides the failure of the command before the pipe
		return errors.New("the value is empty")
	}
	f, err := os.OpenFile(filepath.Join(dir, File), os.O_RDWR|os.O_APPEND, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return errors.New("this step's agent cannot mask a value: upgrade it")
	}
	if err != nil {
		return err
	}
	return errors.Join(appendValue(f, value), f.Close())
}

func appendValue(f *os.File, value []byte) error {
	if err := lock(f); err != nil {
		return err
	}
	old, err := io.ReadAll(io.LimitReader(f, MaxFile))
	if err != nil {
		return err
	}
	line := base64.StdEncoding.EncodeToString(value) + "\n"
	switch {
	case slices.Contains(strings.SplitAfter(string(old), "\n"), line):
		return nil
	case len(old)+len(line) > MaxFile:
		return fmt.Errorf("a step can mask at most %d KiB", MaxFile*3/4>>10)
	}
	_, err = f.WriteString(line)
	if err != nil {
		return errors.Join(err, f.Truncate(int64(len(old)))) // a partial line would spoil the next
	}
	return nil
}

// Parse returns the values in the contents of File. It ignores a last line that is still being written.
func Parse(data []byte) (values []string, _ error) {
	if len(data) > MaxFile {
		return nil, fmt.Errorf("the file has more than %d KiB", MaxFile>>10)
	}
	for line := range bytes.Lines(data) {
		text, complete := bytes.CutSuffix(line, []byte("\n"))
		if !complete {
			break
		}
		value, err := base64.StdEncoding.DecodeString(string(text))
		if err != nil {
			return nil, fmt.Errorf("line %d was not written by `slipway step mask`", len(values)+1)
		}
		values = append(values, string(value))
	}
	return values, nil
}

// Digest identifies the values that a step has masked so far, in any order. It is empty if there are none.
// The hash is not cryptographic, because crypto/sha256 would add 150 KB to the init. Store or show only a keyed hash of the digest.
func Digest(reportDir string) string {
	data, err := os.ReadFile(filepath.Join(reportDir, File))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return time.Now().String() // no other step has this digest
	}
	if len(data) == 0 {
		return ""
	}
	lines := strings.Fields(string(data))
	slices.Sort(lines)
	hash := fnv.New64a()
	hash.Write([]byte(strings.Join(lines, " ")))
	return fmt.Sprintf("%x", hash.Sum64())
}
