package wire

import (
	"errors"
	"math"
	"strconv"
	"time"

	"connectrpc.com/connect"
)

const headerRetryAfter = "Retry-After"

// Later makes an error for the wire that says when to try again: the call was refused
// before anything was done.
func Later(err error, after time.Duration) error {
	out := ToConnect(err)
	out.Meta().Set(headerRetryAfter, strconv.Itoa(max(1, int(math.Ceil(after.Seconds())))))
	return out
}

// RetryAfter is how long the server that refused a call wants it to wait; 0 where the
// error is another.
func RetryAfter(err error) time.Duration {
	ce, isConnect := errors.AsType[*connect.Error](err)
	if !isConnect || ce.Code() != connect.CodeResourceExhausted {
		return 0
	}
	seconds, err := strconv.Atoi(ce.Meta().Get(headerRetryAfter))
	if err != nil || seconds < 0 {
		return 0
	}
	return time.Duration(seconds) * time.Second
}
