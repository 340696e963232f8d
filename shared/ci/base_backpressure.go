package ci

import (
	"errors"
	"strings"
)

// Exhausted has two meanings. Back-pressure is a full queue that drains by itself, so the same request succeeds later.
// Every other limit is a quota, which lasts until a user acts. The API reports both with the same code.

// errRetry ends the message of every back-pressure error. Released coordinators send this text, so it cannot change.
var errRetry = errors.New("try again later")

// BackPressuref returns a back-pressure error. Its message is the formatted text, a space and "try again later".
func BackPressuref(format string, args ...any) error {
	return Errorf(Exhausted, format+" %w", append(args, errRetry)...)
}

// IsBackPressure reports whether err is back-pressure.
func IsBackPressure(err error) bool { return KindOf(err) == Exhausted && errors.Is(err, errRetry) }

// RestoreBackPressure marks an error from another coordinator as back-pressure if it was there.
// The peer protocol carries only an error's kind, field and message.
func RestoreBackPressure(err *Error) error {
	if text, ok := strings.CutSuffix(err.Msg, " "+errRetry.Error()); ok && err.Kind == Exhausted {
		return FieldErrorf(err.Kind, err.Field, "%s %w", text, errRetry)
	}
	return err
}
