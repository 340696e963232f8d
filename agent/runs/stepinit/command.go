package stepinit

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/slipway-ci/slipway/agent/runs/toolclient"
)

const (
	// Name is the file name of the init binary. Copies of it carry a suffix.
	Name = "slipway-init"
	// ContainerPath is where a container has the init binary.
	ContainerPath = "/.slipway/init"
)

// dispatches records that this binary calls MaybeMain.
var dispatches atomic.Bool

// MaybeMain turns the process into an init, and does not return, when it was started as one:
// by Launch, or under one of the init's file names. It must be the first call in main, and in
// TestMain of a package that runs steps, because a binary without a slipway-init uses itself.
func MaybeMain() {
	launched := os.Getenv(Env) == "1" && len(os.Args) == 2 && os.Args[1] == Verb
	if launched || len(os.Args) > 0 && (os.Args[0] == ContainerPath || strings.HasPrefix(filepath.Base(os.Args[0]), Name)) {
		os.Exit(Command(os.Args[1:]))
	}
	dispatches.Store(true)
}

// SelfIsInit reports whether a copy of the running binary acts as an init, which it does when
// it calls MaybeMain.
func SelfIsInit() bool { return dispatches.Load() }

// Command runs the command line of slipway-init and returns the exit code.
func Command(args []string) int {
	switch {
	case len(os.Args) > 0 && filepath.Base(os.Args[0]) == "slipway" && os.Getenv(Env) == "":
		return tool(args)
	case len(args) == 1 && args[0] == Verb:
		return Main()
	case len(args) >= 2 && args[0] == ExecVerb:
		Hide(args[1:])
		return Exec(args[1:])
	case len(args) == 2 && args[0] == HeldVerb:
		held, err := Held(args[1])
		if err != nil {
			return failed(fmt.Errorf("cannot read the command: %w", err), ExecUnusable)
		}
		return Exec(held)
	case len(args) == 4 && (args[0] == toolclient.GoVerb || args[0] == toolclient.LintVerb):
		return failed(serveGoCache(args[0], args[1], args[2], args[3]), 1)
	case len(args) == 1 && args[0] == PauseVerb:
		Pause()
		return 0
	case len(args) == 2 && args[0] == AnchorVerb:
		return failed(anchor(args[1]), 1)
	case len(args) == 1 && args[0] == OpenFilesVerb:
		return failed(printOpenFiles(), 1)
	case len(args) == 2 && args[0] == DeleteVerb:
		return failed(os.RemoveAll(args[1]), 1)
	case len(args) == 2 && args[0] == GiveVerb:
		return failed(Give(args[1]), 1)
	case len(args) == 4 && args[0] == OwnVerb:
		return failed(own(args[1], args[2], args[3]), 1)
	case len(args) == 2 && args[0] == ReachVerb:
		ok, err := Reach(args[1])
		if err == nil && !ok {
			return Unreached
		}
		return failed(err, 2)
	case len(args) == 2 && args[0] == SpeaksVerb && args[1] == Protocol:
		return 0
	}
	fmt.Fprintln(os.Stderr, "usage: slipway-init run\n       slipway-init exec [--record=DIR] [--log=DIR] [--lease=DIR] [--env=FILE] -- COMMAND...\n\nAn agent starts this for every step; it is of no use by hand.")
	return 2
}

// failed prints err and returns code, or returns 0 without an error.
func failed(err error, code int) int {
	if err == nil {
		return 0
	}
	fmt.Fprintln(os.Stderr, "slipway-init:", err)
	return code
}
