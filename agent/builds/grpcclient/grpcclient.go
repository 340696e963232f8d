// Package grpcclient creates Connect clients for the gRPC servers of a private engine: BuildKit and containerd.
package grpcclient

import (
	"context"
	"net"
	"net/http"

	"connectrpc.com/connect"
)

// maxMessage bounds a message of a response. A tenant controls what its engine answers.
const maxMessage = 16 << 20

// Dial returns a connection on which the server expects HTTP/2.
type Dial func(context.Context) (net.Conn, error)

// New returns a client for one method. Each call has a connection of its own. ctx limits dial, because net/http
// would continue to dial after a call is canceled.
func New[Request, Response any](ctx context.Context, dial Dial, method string) *connect.Client[Request, Response] {
	transport := &http.Transport{
		Protocols: new(http.Protocols), DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return dial(ctx) },
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	client := &http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return connect.NewClient[Request, Response](client, "http://engine"+method,
		connect.WithGRPC(), connect.WithReadMaxBytes(maxMessage), connect.WithAcceptCompression("gzip", nil, nil))
}

// HasStatus reports whether the server has answered with a gRPC status. Connect also derives codes from HTTP errors,
// which do not come from the method.
func HasStatus(err error, code connect.Code) bool {
	return connect.IsWireError(err) && connect.CodeOf(err) == code
}
