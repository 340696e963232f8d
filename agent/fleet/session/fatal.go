package session

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// Values of ci.Error.Field in a coordinator's errors about the session.
const (
	fieldIncarnation = "incarnation" // another process has opened a newer session
	fieldSession     = "session"     // the session is unknown, for example after a restore
	fieldIdentity    = "identity"    // another process with this identity is alive
	fieldName        = "name"        // another agent has the name
	fieldRemoved     = "removed"     // the agent was removed from the cluster
	// fieldKnown marks a rejected heartbeat. The response gives no cause; the agent learns it by reopening
	// the assignment stream.
	fieldKnown = "known"
)

// End is a fatal session error. Every coordinator would give the same answer, so the agent does not retry.
// This ensures that exactly one of two processes with the same identity continues.
type End struct {
	// Gone means that results from this agent are no longer accepted: its attempts were reassigned or
	// abandoned.
	Gone bool
	err  error
}

// Error returns the cause and the remedy.
func (e *End) Error() string { return e.err.Error() }

// Unwrap returns the coordinator's own error.
func (e *End) Unwrap() error { return e.err }

// fatalError converts a coordinator's error to an End, or returns nil if it is not fatal.
func (s *Session) fatalError(err error) *End {
	field := fieldOf(err)
	sameBoot := successorSharesBoot(err, s.cfg.Agent.BootID)
	cause, isKnown := errors.AsType[*ci.Error](err)
	if isKnown {
		err = cause // drop the prefix that names the failed task
	}
	switch field {
	case fieldIncarnation:
		// A successor with the same boot ID has adopted the steps. Otherwise they were declared lost when the
		// successor registered.
		return &End{Gone: !sameBoot, err: ci.Errorf(ci.Conflict,
			"another process has taken over the identity of this agent: %w; an identity is for one data directory on one host: stop one of the two, and give its host a new identity with an empty data directory and `slipway agent join`", err)}
	case fieldIdentity, fieldName:
		return &End{err: err}
	case fieldRemoved:
		return &End{Gone: true, err: ci.Errorf(ci.Forbidden, "%w; to rejoin this host: slipway agent join --force, with a new token", err)}
	default:
		return nil
	}
}

// successorSharesBoot reports whether the process that has taken the session runs in the given boot of this host.
func successorSharesBoot(err error, bootID string) bool {
	if replaced, ok := errors.AsType[*wire.ReplacedError](err); ok {
		return replaced.BootID == bootID
	}
	return strings.Contains(fmt.Sprint(err), bootID) // a coordinator of 0.8.0 has it only in the text
}

// isSessionInvalid reports whether err means that the session is invalid, at least temporarily.
func isSessionInvalid(err error) bool {
	switch fieldOf(err) {
	case fieldIncarnation, fieldSession, fieldKnown, fieldRemoved:
		return true
	default:
		return false
	}
}

// fieldOf returns the field of a ci.Conflict or ci.Forbidden error, or "".
func fieldOf(err error) string {
	e, isKnown := errors.AsType[*ci.Error](err)
	if isKnown && (e.Kind == ci.Conflict || e.Kind == ci.Forbidden) {
		return e.Field
	}
	return ""
}

// certRejections counts consecutive handshakes in which a coordinator rejected the agent's identity. A
// removed agent fails the handshake, so it never receives an RPC error that says so.
type certRejections struct {
	count int
	since time.Time
}

// The agent gives up once both this count and this duration are reached.
const (
	rejectionLimit  = 6
	rejectionPeriod = 10 * time.Second
)

// observe records a connection error. It returns an End once the agent should give up, and otherwise nil.
func (s *certRejections) observe(err error, now time.Time) *End {
	// crypto/tls exports no type for this alert. An expired certificate or an unknown CA causes a different
	// one.
	switch text := fmt.Sprint(err); {
	case strings.Contains(text, "remote error: tls: bad certificate"):
	case s.count > 0 && closedByPeer(text):
		// Probably another rejection, where the connection closed before the alert was read.
	default:
		*s = certRejections{}
		return nil
	}
	if s.count == 0 {
		s.since = now
	}
	if s.count++; s.count < rejectionLimit || now.Sub(s.since) < rejectionPeriod {
		return nil
	}
	return &End{Gone: true, err: ci.Errorf(ci.Forbidden,
		"the coordinators refuse this agent's certificate although it has not expired: the agent was removed from the cluster (an admin can check with: slipway audit ls); to rejoin this host: slipway agent join --force, with a new token")}
}

// closedByPeer reports whether an error's text says that the server closed a new connection. With TLS 1.3, a refusal
// arrives after the client's handshake, so the error depends on what the client was doing at that moment.
func closedByPeer(text string) bool {
	return strings.Contains(text, "broken pipe") ||
		strings.Contains(text, "connection reset") ||
		strings.Contains(text, "client conn could not be established") ||
		strings.Contains(text, "client conn is closed") ||
		strings.Contains(text, "use of closed network connection")
}
