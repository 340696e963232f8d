// Package daemon holds what the long-running commands share: logging, join keys and
// exit handling.
package daemon

import (
	"errors"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// JoinKey is where the key lies until its certificate has come.
const JoinKey = "join.key"

// JoinRequest is the key that a host joins with. A try that was cut short is gone on with:
// with the same key the token is not used up twice.
func JoinRequest(dir string) (*pki.Request, error) {
	path := filepath.Join(dir, JoinKey)
	req, err := pki.LoadRequest(path)
	if errors.Is(err, fs.ErrNotExist) {
		if req, err = pki.NewRequest(); err == nil {
			err = req.Save(path)
		}
	}
	return req, err
}

// Permanent gives the end of an agent or a coordinator that no later start would get past
// the code on which its unit stays down. The second of two with one identity must not try
// again and again: it would get in while the first restarts, which then is the second, and
// whose steps are lost. An agent's name is free once the other that has it is gone.
func Permanent(err error) error {
	for cause, ok := errors.AsType[*ci.Error](err); ok; cause, ok = errors.AsType[*ci.Error](cause.Unwrap()) {
		if cause.Field == "identity" || cause.Field == "incarnation" {
			return &cli.ExitError{Code: cli.ExitAuth, Err: err}
		}
	}
	return err
}

// UseProcessors sets how many threads run at once, by how many processors there are.
// GOMAXPROCS wins.
func UseProcessors(of func(there int) int) {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(max(1, of(runtime.GOMAXPROCS(0))))
	}
}

// IgnoreSIGPIPE keeps a service alive when who reads its output goes: in `slipway dev |
// tee log`, Ctrl-C ends tee first, and the steps would never be put away. What it starts
// has the usual SIGPIPE.
func IgnoreSIGPIPE() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }
