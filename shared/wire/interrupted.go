package wire

import (
	"errors"
	"io"
	"net"
	"strings"

	"connectrpc.com/connect"
)

// Interrupted reports whether a response ended early, as when a server or a load balancer stops. Connect
// gives such errors several codes, including that of an invalid request.
func Interrupted(err error) bool {
	if err == nil || connect.IsWireError(err) {
		return false
	}
	switch connect.CodeOf(err) {
	case connect.CodeInvalidArgument, connect.CodeInternal, connect.CodeUnknown:
		// The error of a truncated message has no cause to unwrap.
		truncated := strings.Contains(err.Error(), "protocol error: promised") || strings.Contains(err.Error(), "incomplete envelope")
		_, isOp := errors.AsType[*net.OpError](err)
		return truncated || errors.Is(err, io.ErrUnexpectedEOF) || isOp
	default:
		return false
	}
}
