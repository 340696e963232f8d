// Package commanddriver starts and stops hosts with a program that the operator has put on each coordinator.
// docs/operate/scaling-drivers.md has the program's contract.
package commanddriver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unicode"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxList = 4 << 20
	// An error quotes the last maxQuoted bytes of a program's output.
	maxQuoted = 600
)

// Driver is the scale.Starter of one group.
type Driver struct {
	Dir   string // scalers/ of the data directory
	Name  string
	Pool  string
	Group string
	// JoinAddresses returns the node ports of the coordinators, this one first.
	JoinAddresses func() []string
}

// Check returns an error unless the program exists and is executable.
func Check(dir, name string) error {
	path := filepath.Join(dir, name)
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return ci.FieldErrorf(ci.NotFound, "command", "there is no program %s on the leading coordinator: put it on every coordinator", path)
	case err != nil:
		return ci.FieldErrorf(ci.Invalid, "command", "cannot use the program %s: %w", name, err)
	case !info.Mode().IsRegular() || info.Mode()&0o111 == 0:
		return ci.FieldErrorf(ci.Invalid, "command", "%s is not an executable file: run chmod +x on it", path)
	}
	return nil
}

// Start runs `NAME start ID`.
func (d Driver) Start(ctx context.Context, machine, joinToken string) error {
	_, err := d.run(ctx, joinToken, "start", machine)
	return err
}

// Stop runs `NAME stop ID`.
func (d Driver) Stop(ctx context.Context, machine string) error {
	_, err := d.run(ctx, "", "stop", machine)
	return err
}

// List runs `NAME list`. It returns every word of the output, so a table or JSON serves as well as one ID on each line.
func (d Driver) List(ctx context.Context) (scale.Listing, error) {
	out, err := d.run(ctx, "", "list")
	if err != nil {
		return scale.Listing{}, err
	}
	if len(out) > maxList {
		return scale.Listing{}, fmt.Errorf("`%s list` printed more than the limit of %d MiB", d.Name, maxList>>20)
	}
	separates := func(r rune) bool { return r != '-' && !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	return scale.Listing{Machines: strings.FieldsFunc(out, separates)}, nil
}

func (d Driver) run(ctx context.Context, joinToken string, args ...string) (string, error) {
	dir, err := filepath.Abs(d.Dir)
	if err != nil {
		return "", err
	}
	err = Check(dir, d.Name)
	if err != nil {
		return "", err
	}
	stdout, err := newOutput(filepath.Dir(dir))
	if err != nil {
		return "", err
	}
	defer stdout.Close()
	stderr, err := newOutput(filepath.Dir(dir))
	if err != nil {
		return "", err
	}
	defer stderr.Close()

	cmd := exec.CommandContext(ctx, filepath.Join(dir, d.Name), args...)
	cmd.Dir = dir
	cmd.Env = d.environment(joinToken)
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	err = cmd.Run()
	if err == nil {
		return tail(stdout)
	}
	return "", fmt.Errorf("`%s %s` %s%s", d.Name, strings.Join(args, " "), describe(ctx, err), quote(joinToken, stderr, stdout))
}

func describe(ctx context.Context, err error) string {
	switch {
	case ctx.Err() != nil:
		return "did not finish in time"
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOEXEC):
		return "cannot be executed: check its #! line, and that it has Unix line endings"
	}
	return "failed: " + err.Error()
}

// environment is the coordinator's without its own settings, which can be secret and would configure an agent.
func (d Driver) environment(joinToken string) []string {
	env := slices.DeleteFunc(os.Environ(), func(pair string) bool {
		return strings.HasPrefix(pair, "SLIPWAY_") || strings.HasPrefix(pair, "NOTIFY_SOCKET=") || strings.HasPrefix(pair, "WATCHDOG_")
	})
	env = append(env, "SLIPWAY_SCALER_POOL="+d.Pool, "SLIPWAY_SCALER_GROUP="+d.Group)
	binary, err := os.Executable()
	if err == nil {
		env = append(env, "SLIPWAY_SCALER_BINARY="+binary)
	}
	if joinToken == "" {
		return env
	}
	addresses := d.JoinAddresses()
	return append(env, "SLIPWAY_JOIN_TOKEN="+joinToken, "SLIPWAY_JOIN_ADDRESS="+addresses[0], "SLIPWAY_JOIN_ADDRESSES="+strings.Join(addresses, " "))
}

// newOutput returns a file without a name. With a pipe, a process that the program leaves
// running would either delay the call or be killed by its next write.
func newOutput(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, ".scaler-")
	if err != nil {
		return nil, fmt.Errorf("cannot create a file for the program's output: %w", err)
	}
	err = os.Remove(f.Name())
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// tail returns the end of an output: all of it, unless the result is longer than maxList.
func tail(f *os.File) (string, error) {
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(io.NewSectionReader(f, max(info.Size()-maxList-1, 0), maxList+1))
	return string(text), err
}

// quote returns the end of the first output that has text, on one line and without the token.
func quote(joinToken string, outputs ...*os.File) string {
	for _, f := range outputs {
		text, _ := tail(f) // the exit status is reported in any case
		if joinToken != "" {
			text = strings.ReplaceAll(text, joinToken, "***")
		}
		text = strings.ToValidUTF8(text[max(len(text)-maxQuoted, 0):], "")
		words := strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })
		if len(words) > 0 {
			return ": " + strings.Join(words, " ")
		}
	}
	return ""
}
