package consensus

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

func TestStartingNodeLimitsOnlyAgents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := authority(t)
		agent := issue(t, a, pki.RoleAgent, "a1")
		m := &Mux{tls: issue(t, a, pki.RoleCoordinator, "c1").ServerConfig(pki.NodeRules()...)}
		ready := make(chan struct{})
		m.LimitAgentsUntil(ready)
		dial := func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			go func() {
				_ = tls.Server(server, m.tls).HandshakeContext(t.Context()) // the client sees the result
				_ = server.Close()
			}()
			return client, nil
		}
		connectAgent := func() error {
			raw, _ := dial(t.Context(), "", "")
			return tls.Client(raw, agent.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP)).HandshakeContext(t.Context())
		}
		admitted := func(tries int) (n int) {
			for range tries {
				err := connectAgent()
				if err == nil {
					n++
				} else if !strings.Contains(err.Error(), "tls: internal error") { // after "bad certificate", an agent gives up
					t.Fatal(err)
				}
			}
			return n
		}

		if n := admitted(startingBurst + 5); n != startingBurst {
			t.Errorf("%d agents connected at first, want %d", n, startingBurst)
		}
		member := memberDialer{src: issue(t, a, pki.RoleCoordinator, "c2"), raw: dial, track: func(c net.Conn) (net.Conn, error) { return c, nil }}
		for _, proto := range []string{pki.ProtoRaft, pki.ProtoHTTP} {
			if _, err := member.dialAddr(t.Context(), "c1", proto, ""); err != nil {
				t.Errorf("a member cannot connect with %s: %v", proto, err)
			}
		}
		time.Sleep(time.Second)
		if n := admitted(startingRate + 5); n != startingRate {
			t.Errorf("%d agents connected a second later, want %d", n, startingRate)
		}
		close(ready)
		if n := admitted(5); n != 5 {
			t.Errorf("%d of 5 agents connected to a ready node", n)
		}
	})
}
