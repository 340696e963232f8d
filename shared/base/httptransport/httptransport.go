// Package httptransport creates the HTTP transports for connections to other hosts.
//
// A connection can die without a reset, as when a NAT gateway or a load balancer is replaced. HTTP/1.1
// closes it when a request times out. HTTP/2 keeps it in the pool, and every later request then fails
// until the kernel gives up after about 15 minutes. Pings detect such a connection.
package httptransport

import (
	"cmp"
	"net/http"
	"time"
)

const (
	// pingAfter and pingTimeout together are shorter than the usual timeout of a request, 30 seconds.
	pingAfter   = 10 * time.Second
	pingTimeout = 15 * time.Second

	idleTimeout      = 90 * time.Second
	handshakeTimeout = 10 * time.Second
)

// GRPCPingAfter is the SendPingTimeout for servers that may speak gRPC. By default, those close a
// connection that sends more than one ping in five minutes.
const GRPCPingAfter = 6 * time.Minute

// New completes settings, which no request may have used, and returns it. It enables HTTP/2 pings
// and limits idle connections and TLS handshakes. It keeps the values that the caller has set.
func New(settings *http.Transport) *http.Transport {
	if settings.HTTP2 == nil {
		settings.HTTP2 = &http.HTTP2Config{}
	}
	settings.HTTP2.SendPingTimeout = cmp.Or(settings.HTTP2.SendPingTimeout, pingAfter)
	settings.HTTP2.PingTimeout = cmp.Or(settings.HTTP2.PingTimeout, pingTimeout)
	settings.IdleConnTimeout = cmp.Or(settings.IdleConnTimeout, idleTimeout)
	settings.TLSHandshakeTimeout = cmp.Or(settings.TLSHandshakeTimeout, handshakeTimeout)
	return settings
}
