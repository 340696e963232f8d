package session

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The fields of the conflicts that say something of the session, as coordinators
// give them.
const (
	fieldIncarnation = "incarnation" // another process has opened one since
	fieldSession     = "session"     // it is not known, as after a restore
	fieldIdentity    = "identity"    // another process with this identity is alive
	fieldName        = "name"        // another agent has the name
	fieldRemoved     = "removed"     // somebody has removed this agent
	// fieldKnown is of a heartbeat, whose answer only says that something is wrong:
	// who opens the stream anew is told what.
	fieldKnown = "known"
)

// End is why an agent may not go on. No coordinator will say otherwise, so it does
// not ask again: of two with one identity exactly one goes on.
type End struct {
	// Gone means that nothing which runs here counts any more: it was given to
	// others, or belongs to nobody.
	Gone bool
	err  error
}

// Error says why, and what to do.
func (e *End) Error() string { return e.err.Error() }

// Unwrap returns the coordinator's own error.
func (e *End) Unwrap() error { return e.err }

// ended returns the end that an error of a coordinator means, or nil.
func (s *Session) ended(err error) *End {
	field := fieldOf(err)
	var cause *ci.Error
	if errors.As(err, &cause) {
		err = cause // without what it was that ended with it
	}
	switch field {
	case fieldIncarnation:
		// One on this very host and boot has taken the steps over; elsewhere they
		// were declared lost when it registered.
		gone := !strings.Contains(err.Error(), s.cfg.Agent.BootID)
		return &End{Gone: gone, err: ci.Errorf(ci.Conflict,
			"another process has taken over the identity of this agent: %w; an identity is for one data directory on one host: stop one of the two, and give its host a new identity with an empty data directory and `slipway agent join`", err)}
	case fieldIdentity, fieldName:
		return &End{err: err}
	case fieldRemoved:
		return &End{Gone: true, err: ci.Errorf(ci.Forbidden, "%w; to let this host in again: slipway agent join --force, with a new token", err)}
	default:
		return nil
	}
}

// sessionOver reports whether the session does not stand, for now at least.
func sessionOver(err error) bool {
	switch fieldOf(err) {
	case fieldIncarnation, fieldSession, fieldKnown, fieldRemoved:
		return true
	default:
		return false
	}
}

// fieldOf returns the field of a refusal that will stand, or "".
func fieldOf(err error) string {
	var e *ci.Error
	if errors.As(err, &e) && (e.Kind == ci.Conflict || e.Kind == ci.Forbidden) {
		return e.Field
	}
	return ""
}

// shut counts the handshakes that coordinators end because of whom the agent's
// certificate names: one that is removed is not even let in to be told so.
type shut struct {
	times int
	since time.Time
}

// An agent gives up after so many in a row, over so long.
const (
	shutTimes = 6
	shutFor   = 10 * time.Second
)

// out returns the End of an agent that is shut out, or nil.
func (s *shut) out(err error, now time.Time) *End {
	// The library has no type for it. A certificate that is too old, or of a
	// stranger, is refused in other words.
	switch text := fmt.Sprint(err); {
	case strings.Contains(text, "remote error: tls: bad certificate"):
	case s.times > 0 && closedByPeer(text):
		// Most likely the same: the connection was gone before its last word was read.
	default:
		*s = shut{}
		return nil
	}
	if s.times == 0 {
		s.since = now
	}
	if s.times++; s.times < shutTimes || now.Sub(s.since) < shutFor {
		return nil
	}
	return &End{Gone: true, err: ci.Errorf(ci.Forbidden,
		"the coordinators refuse the certificate of this agent, though it is still good: it was removed from the cluster (an admin sees it with: slipway audit ls); to let this host in again: slipway agent join --force, with a new token")}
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
