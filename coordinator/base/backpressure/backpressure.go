// Package backpressure separates the two meanings of ci.Exhausted. Back-pressure is a full
// queue that drains by itself, so the same request succeeds later. Every other limit is a
// quota, which lasts until a user acts. The API reports both with the same code.
package backpressure

import (
	"errors"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// errRetry ends the message of every such error. Released coordinators send this text, so it cannot change.
var errRetry = errors.New("try again later")

// Errorf returns a back-pressure error. Its message is the formatted text, a space and "try again later".
func Errorf(format string, args ...any) error {
	return ci.Errorf(ci.Exhausted, format+" %w", append(args, errRetry)...)
}

// Is reports whether err is back-pressure.
func Is(err error) bool { return ci.KindOf(err) == ci.Exhausted && errors.Is(err, errRetry) }

// Restore marks an error from another coordinator as back-pressure if it was there.
// The peer protocol carries only an error's kind, field and message.
func Restore(err *ci.Error) error {
	if text, ok := strings.CutSuffix(err.Msg, " "+errRetry.Error()); ok && err.Kind == ci.Exhausted {
		return ci.FieldErrorf(err.Kind, err.Field, "%s %w", text, errRetry)
	}
	return err
}
