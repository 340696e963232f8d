// Package cli holds what all commands share: the streams and global flags (Env), the
// choice of server, output formats, exit codes and signals.
//
// Each noun of the command line has a package internal/FEATURE/NOUNcmd whose Command function
// takes an *Env. It must build for macOS and Windows, unless only commands_linux.go imports it.
package cli

import (
	"io"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
)

// Env holds what every verb shares: the streams and the global flags.
type Env struct {
	In  io.Reader
	Out io.Writer
	Err io.Writer

	Context string
	Tenant  string
	URL     string
	CAFile  string
	Output  string
	Quiet   bool
	NoColor bool
	Yes     bool
	timeout time.Duration
	late    func() bool // whether --timeout has passed; nil without one

	dialled   *slipway.Client // the last one that was made
	dialledAt Endpoint
	responses *responses // nil before the first client

	// OwnFleet is the endpoint of a fleet that runs inside this command.
	OwnFleet *Endpoint

	devSession *Endpoint // replaces the running dev's own endpoint; see signInToDev
}

// New returns an Env on the given streams. Root binds the global flags to it.
func New(in io.Reader, out, err io.Writer) *Env {
	return &Env{In: in, Out: out, Err: err}
}
