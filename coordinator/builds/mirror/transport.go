package mirror

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/publicaddr"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
)

// connectTimeout bounds a connection attempt, which continues after its request has given up.
const connectTimeout = 10 * time.Second

var (
	errOffline   = errors.New("this coordinator is offline, and connects only to loopback and private IP addresses")
	errNotPublic = errors.New("the address is not public")
)

func (m *Mirror) newTransport(dialer *net.Dialer) *http.Transport {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		to, _ := netip.ParseAddrPort(address) // a name yields the zero address
		local := to.Addr().IsLoopback() || to.Addr().IsPrivate()
		if m.cfg.Offline && !local {
			return nil, errOffline
		}
		return dialer.DialContext(ctx, network, address)
	}
	return httptransport.New(&http.Transport{
		DialContext: dial, TLSHandshakeTimeout: connectTimeout, DisableCompression: true,
		MaxIdleConnsPerHost: 16, IdleConnTimeout: time.Minute, MaxResponseHeaderBytes: 64 << 10,
	})
}

// listedTransport reaches a registry that an administrator has chosen, and the servers to which that redirects.
func (m *Mirror) listedTransport(caCert string) *http.Transport {
	t := m.newTransport(&net.Dialer{Timeout: connectTimeout})
	if !m.cfg.Offline {
		t.Proxy = http.ProxyFromEnvironment
	}
	if caCert != "" {
		roots, err := x509.SystemCertPool()
		if err != nil {
			roots = x509.NewCertPool()
		}
		roots.AppendCertsFromPEM([]byte(caCert))
		t.TLSClientConfig = &tls.Config{RootCAs: roots}
	}
	return t
}

// publicTransport reaches a registry that a tenant has chosen. It checks every address after DNS resolution, which
// covers redirects and token servers. It uses no proxy, which would hide the address.
func (m *Mirror) publicTransport() *http.Transport {
	check := func(_, address string, _ syscall.RawConn) error {
		to, err := netip.ParseAddrPort(address)
		if err != nil || !publicaddr.Permitted(to.Addr(), nil) {
			return errNotPublic
		}
		return nil
	}
	return m.newTransport(&net.Dialer{Timeout: connectTimeout, Control: check})
}

// RoundTrip enforces the endpoint's scheme. For a private address, the library would fall back to plain HTTP.
func (o *origin) RoundTrip(req *http.Request) (*http.Response, error) {
	secureElsewhere := req.URL.Scheme == "https" && req.URL.Host != o.host
	if req.URL.Scheme != o.scheme && !secureElsewhere {
		return nil, fmt.Errorf("the registry's URL has the scheme %s", o.scheme)
	}
	return o.transport.RoundTrip(req)
}
