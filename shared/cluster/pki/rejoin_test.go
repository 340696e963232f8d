package pki_test

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// presentedChain returns what a coordinator sees of an expired certificate in a join handshake.
func presentedChain(t *testing.T, by *pki.Authority, role pki.Role) []*x509.Certificate {
	t.Helper()
	source := func(role pki.Role, life time.Duration) *pki.Source {
		bundle, err := by.Issue(role, "n1", nil, life)
		if err != nil {
			t.Fatal(err)
		}
		s, err := pki.NewSource(bundle)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	server := tls.Server(a, source(pki.RoleCoordinator, time.Hour).ServerConfig(pki.NodeRules()...))
	client := tls.Client(b, source(role, time.Nanosecond).ClientConfig(pki.RoleCoordinator, "", pki.ProtoJoin))
	done := make(chan error, 1)
	go func() { done <- client.HandshakeContext(t.Context()) }()
	if err := server.HandshakeContext(t.Context()); err != nil || <-done != nil {
		t.Fatalf("handshake: %v", err)
	}
	state := server.ConnectionState()
	if who, err := pki.PeerIdentity(&state); err == nil {
		t.Errorf("an unverified certificate gave the identity %s", who)
	}
	return state.PeerCertificates
}

func TestVerifyAgent(t *testing.T) {
	t.Parallel()
	open := func() *pki.Authority {
		a, err := pki.OpenAuthority(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	ca := open()
	expired := presentedChain(t, ca, pki.RoleAgent)
	if cert, err := ca.VerifyAgent(expired); err != nil || cert.NodeID != "n1" || cert.Expires.Sub(cert.Issued) > time.Second {
		t.Errorf("an expired certificate: %+v, %v", cert, err)
	}
	for name, chain := range map[string][]*x509.Certificate{
		"none": nil, "a coordinator's": presentedChain(t, ca, pki.RoleCoordinator), "another cluster's": presentedChain(t, open(), pki.RoleAgent),
	} {
		if _, err := ca.VerifyAgent(chain); ci.KindOf(err) != ci.Forbidden {
			t.Errorf("%s: %v", name, err)
		}
	}
	next, err := ca.Successor()
	if err != nil {
		t.Fatal(err)
	}
	ca.Become(next, ca.Alone())
	if _, err := ca.VerifyAgent(expired); err != nil {
		t.Errorf("during a rotation of the CA: %v", err)
	}
	ca.Become(next.Alone(), nil)
	if _, err := ca.VerifyAgent(expired); ci.KindOf(err) != ci.Forbidden {
		t.Errorf("after a rotation of the CA: %v", err)
	}
}
