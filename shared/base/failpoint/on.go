//go:build failpoint

// Package failpoint lets tests end the program at a chosen place, as a loss of
// power would. It does that only in programs that are built with the tag
// `failpoint`; in every other one all of it is nothing, and costs nothing.
package failpoint

import (
	"fmt"
	"os"
	"strings"
	"syscall"
)

// FileEnv names a file that holds the name of the place at which to end. It is
// removed just before, so that the next start lives.
const FileEnv = "SLIPWAY_FAILPOINT_FILE"

// Hit is a place at which the program may be made to end.
func Hit(name string) {
	file := os.Getenv(FileEnv)
	if file == "" {
		return
	}
	armed, err := os.ReadFile(file)
	if err != nil || strings.TrimSpace(string(armed)) != name {
		return
	}
	if os.Remove(file) != nil {
		return // another goroutine is on its way out
	}
	fmt.Fprintln(os.Stderr, "failpoint: killed at", name)
	_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	select {} // the signal is on its way
}

// Value is a setting that tests make and nobody else can; empty without one.
func Value(name string) string { return os.Getenv("SLIPWAY_TEST_" + name) }
