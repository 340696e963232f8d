package notify

import (
	"errors"
	"net"
	"net/http"
	"net/netip"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/publicaddr"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

var errRefused = errors.New("the host has a private, loopback or link-local address; an operator can allow it with notify.allow_networks")

// newClient returns a client that checks each address after DNS resolution, just before it
// connects. It follows no redirects.
func newClient(allow []netip.Prefix) *http.Client {
	check := func(addr netip.Addr) error {
		if !publicaddr.Permitted(addr, allow) {
			return errRefused
		}
		return nil
	}
	dialer := net.Dialer{Control: func(_, address string, _ syscall.RawConn) error {
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			return errRefused
		}
		return check(to.Addr())
	}}
	direct := httptransport.New(&http.Transport{
		DialContext: dialer.DialContext, TLSHandshakeTimeout: requestTimeout,
		MaxIdleConns: maxActive, IdleConnTimeout: 30 * time.Second, MaxResponseHeaderBytes: 64 << 10,
	})
	return &http.Client{
		Transport:     hostnet.Current().Guarded(direct, check),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Timeout:       requestTimeout,
	}
}
