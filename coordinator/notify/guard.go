package notify

import (
	"errors"
	"net"
	"net/http"
	"net/netip"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/internal/base/publicaddr"
)

var errRefused = errors.New("the host has a private, loopback or link-local address; an operator can allow it with notify.allow_networks")

// newClient returns a client that checks each address after DNS resolution, just before it
// connects. It uses no proxy, which would hide the address, and follows no redirects.
func newClient(allow []netip.Prefix) *http.Client {
	dialer := net.Dialer{Control: func(_, address string, _ syscall.RawConn) error {
		if to, err := netip.ParseAddrPort(address); err != nil || !publicaddr.Permitted(to.Addr(), allow) {
			return errRefused
		}
		return nil
	}}
	return &http.Client{
		Transport: &http.Transport{
			DialContext: dialer.DialContext, TLSHandshakeTimeout: requestTimeout,
			MaxIdleConns: maxActive, IdleConnTimeout: 30 * time.Second, MaxResponseHeaderBytes: 64 << 10,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Timeout:       requestTimeout,
	}
}
