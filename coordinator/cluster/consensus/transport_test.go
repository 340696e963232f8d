package consensus

import (
	"context"
	"net"
	"testing"

	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// A member is reached at its second address while the first drops packets.
func TestAddressesAreTriedAtOnce(t *testing.T) {
	t.Parallel()
	m := single(t, nil)
	tried := make(chan struct{})
	raw := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr != "swallowed" {
			close(tried)
			return new(net.Dialer).DialContext(ctx, network, addr)
		}
		select {
		case <-tried:
		case <-ctx.Done():
			select {
			case <-tried:
			default:
				t.Error("the next address has to wait")
			}
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	d := memberDialer{src: m.cfg.TLS, raw: raw, track: func(c net.Conn) (net.Conn, error) { return c, nil }}
	conn, err := d.dial(soon(t), m.cfg.ID, pki.ProtoRaft, []string{"swallowed", m.mux.Addr().String()})
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
	if _, err := d.dial(soon(t), m.cfg.ID, pki.ProtoRaft, nil); err == nil {
		t.Error("found who is nowhere")
	}
}
