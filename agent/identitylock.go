package agent

import (
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/shared/base/failpoint"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// An abstract socket can briefly outlive its owner, because a child process holds it between fork and exec.
// The dirlock package has the same problem.
const (
	identityLockTimeout  = 2 * time.Second
	identityLockInterval = 20 * time.Millisecond
)

// lockIdentity prevents a second process on this host from running with the same identity, for example from a
// copy of the data directory. That process would adopt or delete the first one's steps before a coordinator
// could reject it. The lock is an abstract socket, which the kernel releases when the process exits.
func lockIdentity(identity pki.Identity) (release func(), err error) {
	if failpoint.Value("ELSEWHERE") != "" {
		return func() {}, nil // a test simulates an agent on another host
	}
	var l net.Listener
	for end := time.Now().Add(identityLockTimeout); ; <-time.After(identityLockInterval) {
		l, err = net.Listen("unix", "@slipway-agent/"+identity.Cluster+"/"+identity.NodeID)
		if !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(end) {
			break
		}
	}
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, ci.FieldErrorf(ci.Conflict, "identity",
			"cannot run agent %s: a process with its identity already runs on this host with another data directory; each directory needs its own identity: run `slipway agent join` with an empty directory", identity.NodeID)
	case err != nil:
		return nil, ci.Errorf(ci.Invalid, "cannot check that agent %s is not already running on this host: %w", identity.NodeID, err)
	}
	return func() { _ = l.Close() }, nil
}
