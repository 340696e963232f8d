package testsplit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
)

// listingShells are tried in order, as for a step's script. The /bin/sh of Debian 12 has no pipefail.
var listingShells = []string{"bash", "/bin/sh"}

// maxShownLines is how much of a failed listing's output goes to the log.
const maxShownLines = 40

// runListing returns the lines that the command of --list prints. It fails if any part of a pipeline does.
func runListing(ctx context.Context, shells []string, command string, stderr io.Writer) ([]string, error) {
	if strings.TrimSpace(command) == "" {
		return nil, errors.New("--list is empty; give it a command that prints one test on each line")
	}
	argv, err := listingCommand(ctx, shells, command)
	if err != nil {
		return nil, err
	}
	lines, exit, err := capture(ctx, argv)
	if err != nil {
		return nil, err
	}
	if !exit.Success() {
		// pytest prints the cause to standard output.
		fmt.Fprintln(stderr, strings.TrimSpace(strings.Join(lines[max(0, len(lines)-maxShownLines):], "\n")))
		return nil, fmt.Errorf("the command of --list failed (%s), so its list may be incomplete; run it to see the cause: %s", exit, command)
	}
	return lines, nil
}

func listingCommand(ctx context.Context, shells []string, command string) ([]string, error) {
	for _, shell := range shells {
		_, exit, err := capture(ctx, []string{shell, "-c", "exec 2>&1; set -o pipefail"})
		if err == nil && exit.Success() {
			return []string{shell, "-ec", "set -o pipefail; " + command}, nil
		}
	}
	if mayPipe(command) {
		return nil, errors.New("the command of --list has a |, but no shell here has pipefail, so a failure could be hidden; " +
			"install bash, or write to a file, as in --list 'COMMAND > all; grep PATTERN all'")
	}
	return []string{shells[len(shells)-1], "-ec", command}, nil
}

// capture runs a program and returns its standard output. exec.Cmd would take the init beyond its size limit.
func capture(ctx context.Context, argv []string) ([]string, *os.ProcessState, error) {
	program, err := exec.LookPath(argv[0])
	if err != nil {
		return nil, nil, fmt.Errorf("--list needs a shell; use --glob, or an image that has one: %w", err)
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, nil, fmt.Errorf("cannot start the command of --list: %w", err)
	}
	defer r.Close()
	process, err := os.StartProcess(program, argv, &os.ProcAttr{Files: []*os.File{os.Stdin, w, os.Stderr}})
	_ = w.Close() // the process has its own copy
	if err != nil {
		return nil, nil, fmt.Errorf("cannot start the command of --list: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = errors.Join(process.Kill(), r.Close()) })
	defer stop()
	lines, readErr := readLines(r)
	_ = r.Close() // SIGPIPE ends a command that prints too much
	exit, err := process.Wait()
	return lines, exit, errors.Join(readErr, err)
}

// mayPipe also counts a quoted |, because the init has no room for a shell parser.
func mayPipe(command string) bool {
	return strings.Contains(strings.ReplaceAll(command, "||", ""), "|")
}
