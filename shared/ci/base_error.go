package ci

import (
	"errors"
	"fmt"
)

// Kind classifies an Error. It determines the CLI's exit code and the RPC status code.
type Kind uint8

// The error kinds. Internal covers failures that the caller cannot fix.
const (
	Internal        Kind = iota
	Invalid              // the request itself is wrong; repeating it is useless
	NotFound             // no such object, or none that the caller may see
	Conflict             // the object is in a state that forbids the request
	Unauthenticated      // the token is missing or unknown
	Forbidden            // the caller is authenticated but lacks permission
	Exhausted            // a limit or quota is reached; a later retry may succeed
	Unavailable          // the server, the leader or a dependency is unreachable; retry
	Canceled             // the caller canceled or disconnected
	Unsupported          // this version does not support the feature or format
)

var kindNames = [...]string{
	"internal", "invalid", "not_found", "conflict", "unauthenticated",
	"forbidden", "exhausted", "unavailable", "canceled", "unsupported",
}

// String returns the kind's name in JSON.
func (k Kind) String() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return "internal"
}

// Error is a user-facing error: its message says what failed, on what, and what to do. Field names the offending
// field of a request, if any.
type Error struct {
	Kind  Kind
	Msg   string
	Field string
	err   error
}

// Error returns the message.
func (e *Error) Error() string { return e.Msg }

// Unwrap returns the cause, if any.
func (e *Error) Unwrap() error { return e.err }

// Errorf returns an Error of kind k. It supports %w.
func Errorf(k Kind, format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	return &Error{Kind: k, Msg: err.Error(), err: errors.Unwrap(err)}
}

// FieldErrorf is Errorf for a request whose field is wrong.
func FieldErrorf(k Kind, field, format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	return &Error{Kind: k, Field: field, Msg: err.Error(), err: errors.Unwrap(err)}
}

// KindOf returns the kind of the first Error in err's chain, Internal without one.
func KindOf(err error) Kind {
	e, isKnown := errors.AsType[*Error](err)
	if isKnown {
		return e.Kind
	}
	return Internal
}
