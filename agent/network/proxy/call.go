package proxy

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// call says where a request or connection goes and on whose behalf.
type call struct {
	target service.Key
	caller service.Key // zero for the public
	tcp    bool
	stable bool // use the route's Stable backends
	// standIn says that the target is a change's sandbox, in the place of the caller's peer.
	standIn bool

	// These concern one attempt on another host.
	instance   service.InstanceID // preferred; may be empty
	lastResort bool               // instance may be used even if it is out of rotation
	gated      bool               // the body follows the receiver's 102 response
	// duplex asks for the status of a refusal in statusHeader, with a 200 response. Go's HTTP/2
	// client stops sending the body when it sees a refusal, and the instance may still be reading.
	duplex bool
}

func (c call) public() bool { return c.caller == service.Key{} }

// encode returns the form in which a call travels to another proxy. Receivers
// ignore further fields and unknown flags, so later versions can add them.
func (c call) encode() string {
	caller, flags := "", ""
	if !c.public() {
		caller = c.caller.String()
	}
	if c.stable {
		flags += "s"
	}
	if c.standIn {
		flags += "c"
	}
	if c.lastResort {
		flags += "l"
	}
	if c.gated {
		flags += "g"
	}
	if c.duplex {
		flags += "d"
	}
	return c.target.String() + ";" + caller + ";" + string(c.instance) + ";" + flags
}

func parseCall(text string) (call, error) {
	f := strings.Split(text, ";")
	if len(f) < 4 {
		return call{}, failf(denied, "malformed call %q", ci.Cut(text, 200))
	}
	return call{
		target: service.ParseKey(f[0]), caller: service.ParseKey(f[1]), instance: service.InstanceID(f[2]),
		stable: strings.Contains(f[3], "s"), lastResort: strings.Contains(f[3], "l"), gated: strings.Contains(f[3], "g"),
		duplex: strings.Contains(f[3], "d"), standIn: strings.Contains(f[3], "c"),
	}, nil
}

// failureKind says whether a failed attempt may be repeated elsewhere.
type failureKind string

const (
	// denied: the table forbids the call. No instance has seen it.
	denied failureKind = "denied"
	// undelivered: no instance has seen the request, so it is safe to send again.
	undelivered failureKind = "undelivered"
	// unanswered: an instance may have acted on the request, and it is safe to repeat.
	unanswered failureKind = "unanswered"
	// broken: an instance may have acted on the request, which must not be repeated.
	broken failureKind = "broken"
)

// failure is why the proxy has no response from an instance.
type failure struct {
	kind    failureKind
	message string // for the client; it contains no addresses
	cause   error  // for the log
	// hints are hosts that have instances, according to the proxy that refused.
	hints []ci.AgentID
}

func failf(kind failureKind, format string, args ...any) *failure {
	return &failure{kind: kind, message: fmt.Sprintf(format, args...)}
}

func (f *failure) Error() string {
	if f.cause == nil {
		return f.message
	}
	return f.message + ": " + f.cause.Error()
}

func (f *failure) status() int {
	switch f.kind {
	case denied:
		return http.StatusForbidden
	case undelivered:
		return http.StatusServiceUnavailable
	default:
		return http.StatusBadGateway
	}
}

// asFailure treats any error that is not known to be harmless as broken.
func asFailure(err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	return &failure{kind: broken, message: "the connection closed before a response arrived", cause: err}
}

func (f *failure) encode() string {
	hints := make([]string, len(f.hints))
	for i, h := range f.hints {
		hints[i] = string(h)
	}
	return string(f.kind) + ";" + strings.Join(hints, ",") + ";" + strings.ReplaceAll(f.message, "\n", " ")
}

func parseFailure(text string) *failure {
	kind, rest, _ := strings.Cut(text, ";")
	hints, message, _ := strings.Cut(rest, ";")
	f := &failure{kind: broken, message: message}
	if k := failureKind(kind); k == denied || k == undelivered {
		f.kind = k
	}
	for h := range strings.SplitSeq(hints, ",") {
		if h != "" && len(f.hints) < maxHints {
			f.hints = append(f.hints, ci.AgentID(h))
		}
	}
	return f
}

// authorize checks a call from a local service.
func authorize(target, caller *route) error {
	if !target.Allows(caller.Route) {
		name := caller.Key.Service
		if env := target.Key.Environment; caller.Key.Environment != env && caller.PeersFrom != env {
			name += "@" + caller.Key.Environment
		}
		return failf(denied, "%s does not allow calls from %s: add %s to its allow list", target.Key, caller.Key, name)
	}
	return nil
}

// authorizeRemote checks a call that arrived from the proxy with this key, against
// this host's own table.
func (rs *routes) authorizeRemote(fingerprint string, c call) error {
	from, target := rs.proxies[fingerprint], rs.byKey[c.target]
	switch {
	case from == nil:
		return failf(denied, "the calling host is no longer a member of an environment")
	case target == nil:
		return failf(undelivered, "%s is not deployed", c.target)
	case c.public():
		if c.stable || c.tcp && target.PublicPort == 0 || !c.tcp && len(target.Hosts) == 0 {
			return failf(denied, "%s is not public", c.target)
		}
		if !slices.Contains(from.Environments, c.target.Environment) {
			return failf(denied, "the calling host is not in environment %s", c.target.Environment)
		}
		return nil
	case !slices.Contains(from.Environments, c.caller.Environment):
		return failf(denied, "the calling host is not in environment %s", c.caller.Environment)
	}
	caller := rs.byKey[c.caller]
	if caller == nil {
		// The caller may be so new that this host's table does not have it yet.
		return failf(undelivered, "the host of %s does not know the caller %s", c.target, c.caller)
	}
	if c.standIn {
		return authorizeStandIn(target, caller)
	}
	return authorize(target, caller)
}
