package agent

import (
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/failpoint"
	"github.com/slipway-ci/slipway/shared/pki"
)

// A name may outlive the process that had it, by as long as a child takes from its
// fork to its exec (dirlock has the same trap).
const (
	alonePatience = 2 * time.Second
	alonePause    = 20 * time.Millisecond
)

// onlyHere keeps a second process with the same identity off this host, over a
// copy of the data folder: it would take up, or sweep away, what the first runs,
// before a coordinator could tell either. The kernel lets go of the name with the
// process.
func onlyHere(who pki.Identity) (release func(), err error) {
	if failpoint.Value("ELSEWHERE") != "" {
		return func() {}, nil // a test's process that plays one on another host
	}
	var l net.Listener
	for end := time.Now().Add(alonePatience); ; <-time.After(alonePause) {
		l, err = net.Listen("unix", "@slipway-agent/"+who.Cluster+"/"+who.NodeID)
		if !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(end) {
			break
		}
	}
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, ci.FieldErrorf(ci.Conflict, "identity",
			"cannot run agent %s: a process with its identity already runs on this host with another data directory; each directory needs its own identity: run `slipway agent join` with an empty directory", who.NodeID)
	case err != nil:
		return nil, ci.Errorf(ci.Invalid, "cannot check that agent %s is not already running on this host: %w", who.NodeID, err)
	}
	return func() { _ = l.Close() }, nil
}
