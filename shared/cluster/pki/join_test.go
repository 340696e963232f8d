package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func request(t *testing.T) *Request {
	t.Helper()
	r, err := NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func signed(t *testing.T, a *Authority, r *Request, role Role, node string) Bundle {
	t.Helper()
	cert, err := a.Sign(r.CSR(), role, node, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	b, err := r.Bundle(cert, a.CertPEM())
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// A signed key is as good as an issued one, and survives a restart before it is signed.
func TestSign(t *testing.T) {
	t.Parallel()
	a := authority(t)
	path := filepath.Join(t.TempDir(), "key.pem")
	first := request(t)
	if err := first.Save(path); err != nil {
		t.Fatal(err)
	}
	again, err := LoadRequest(path)
	if err != nil {
		t.Fatal(err)
	}
	before, err := KeyHash(first.CSR())
	after, err2 := KeyHash(again.CSR())
	if err != nil || err2 != nil || before != after || before == "" {
		t.Errorf("key hashes %q, %q; %v, %v", before, after, err, err2)
	}
	agent, err := NewSource(signed(t, a, again, RoleAgent, "a1"))
	if err != nil {
		t.Fatal(err)
	}
	peer, serverErr, clientErr := handshake(t, source(t, a, RoleCoordinator, "c1").ServerConfig(NodeRules()...), agent.ClientConfig(RoleCoordinator, "", ProtoHTTP))
	check(t, "server", serverErr, "")
	check(t, "client", clientErr, "")
	if peer.NodeID != "a1" || peer.Role != RoleAgent {
		t.Errorf("peer %v", peer)
	}
	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadRequest(path); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("a key that others can read: %v", err)
	}
}

func TestSignRefuses(t *testing.T) {
	t.Parallel()
	a := authority(t)
	other, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	wrongKind, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, other)
	if err != nil {
		t.Fatal(err)
	}
	forged := append([]byte(nil), request(t).CSR()...)
	forged[len(forged)-1] ^= 1
	good := request(t).CSR()
	for name, c := range map[string]struct {
		csr  []byte
		role Role
		node string
		ttl  time.Duration
	}{
		"nothing":      {nil, RoleAgent, "a1", time.Hour},
		"forged":       {forged, RoleAgent, "a1", time.Hour},
		"another kind": {wrongKind, RoleAgent, "a1", time.Hour},
		"role":         {good, "root", "a1", time.Hour},
		"node":         {good, RoleAgent, "a/b", time.Hour},
		"ttl":          {good, RoleAgent, "a1", 0},
	} {
		if _, err := a.Sign(c.csr, c.role, c.node, c.ttl); ci.KindOf(err) != ci.Invalid {
			t.Errorf("%s: %v", name, err)
		}
	}
	cert, err := a.Sign(good, RoleAgent, "a1", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := request(t).Bundle(cert, a.CertPEM()); ci.KindOf(err) != ci.Invalid {
		t.Errorf("another's certificate: %v", err)
	}
}

func TestBundleOfAnotherAuthority(t *testing.T) {
	t.Parallel()
	a, other, r := authority(t), authority(t), request(t)
	cert, err := other.Sign(r.CSR(), RoleAgent, "a1", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.Bundle(cert, a.CertPEM()); ci.KindOf(err) != ci.Invalid {
		t.Errorf("a certificate that the roots do not vouch for: %v", err)
	}
}

// Who only knows a hash gets to joining at the right cluster, and nowhere else.
func TestPin(t *testing.T) {
	t.Parallel()
	a, other := authority(t), authority(t)
	c1, agent := source(t, a, RoleCoordinator, "c1"), source(t, a, RoleAgent, "a1")
	server := c1.ServerConfig(NodeRules()...)
	if c1.Pin() != a.Pin() {
		t.Errorf("pin of the node %s, of the authority %s", c1.Pin(), a.Pin())
	}
	alter := func(c *tls.Config, f func(*tls.Config)) *tls.Config { f(c); return c }
	// A thief of the public certificate of the authority has no key under it.
	thief := bundle(t, other, RoleCoordinator, "c1")
	thief.Roots = append(thief.Roots, a.CertPEM()...)
	stolen, err := NewSource(thief)
	if err != nil {
		t.Fatal(err)
	}
	// The handshake itself goes well; what comes of it is nobody.
	const noCert = "presented no certificate"
	for _, c := range []struct {
		name                   string
		server, client         *tls.Config
		wantServer, wantClient string
	}{
		{"right", server, Pin(a.Pin()), noCert, ""},
		{"another cluster", server, Pin(other.Pin()), "bad certificate", "of another cluster than the token"},
		{"stolen authority", stolen.ServerConfig(NodeRules()...), Pin(a.Pin()), "bad certificate", "cannot trust the coordinator"},
		{"an agent", agent.ServerConfig(NodeRules()...), Pin(a.Pin()), "bad certificate", "but found slipway://"},
		{"h2 without a certificate", server, alter(Pin(a.Pin()), func(c *tls.Config) { c.NextProtos = []string{ProtoHTTP}; c.VerifyConnection = nil }), "client didn't provide a certificate", "*"},
		{"raft beside join", server, alter(Pin(a.Pin()), func(c *tls.Config) { c.NextProtos = []string{ProtoRaft, ProtoJoin} }), noCert, ""},
		{"no join there", c1.ServerConfig(NodeRules()[:2]...), Pin(a.Pin()), "unsupported application protocols", "*"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			_, serverErr, clientErr := handshake(t, c.server, c.client)
			check(t, "server", serverErr, c.wantServer)
			check(t, "client", clientErr, c.wantClient)
		})
	}
}

// A refused node is kept out on both sides of a handshake, from the next one on.
func TestRefuse(t *testing.T) {
	t.Parallel()
	a := authority(t)
	c1, c2, c3 := source(t, a, RoleCoordinator, "c1"), source(t, a, RoleCoordinator, "c2"), source(t, a, RoleCoordinator, "c3")
	gone := func(peer Identity) error {
		if peer.NodeID == "c2" {
			return ci.Errorf(ci.Forbidden, "%s was removed", peer)
		}
		return nil
	}
	server := c1.ServerConfig(NodeRules()...)
	_, serverErr, _ := handshake(t, server, c2.ClientConfig(RoleCoordinator, "c1", ProtoRaft))
	check(t, "before", serverErr, "")
	c1.Refuse(gone)
	for _, proto := range []string{ProtoRaft, ProtoHTTP} {
		_, serverErr, clientErr := handshake(t, server, c2.ClientConfig(RoleCoordinator, "c1", proto))
		check(t, proto, serverErr, "/coordinator/c2 was removed")
		check(t, proto, clientErr, "*")
	}
	_, serverErr, _ = handshake(t, server, c3.ClientConfig(RoleCoordinator, "c1", ProtoRaft))
	check(t, "another", serverErr, "")
	_, _, clientErr := handshake(t, c2.ServerConfig(NodeRules()...), c1.ClientConfig(RoleCoordinator, "c2", ProtoRaft))
	check(t, "dialled", clientErr, "was removed")
}

func TestJoinToken(t *testing.T) {
	t.Parallel()
	a := authority(t)
	tok := NewJoinToken(RoleAgent, a.Pin())
	back, err := ParseJoinToken(" " + tok.String() + "\n")
	if err != nil || back != tok || back.Hash() != tok.Hash() || len(tok.Hash()) != 64 {
		t.Errorf("%v, %v", back, err)
	}
	text := tok.String()
	for name, bad := range map[string]string{
		"empty": "", "another": "hello", "cut": text[:len(text)-20], "no secret": text[:strings.LastIndex(text, ".")],
		"role": strings.Replace(text, "agent", "root", 1), "pin": strings.Replace(text, a.Pin(), a.Pin()[:20], 1),
		"letters": text + "!",
	} {
		_, err := ParseJoinToken(bad)
		if ci.KindOf(err) != ci.Invalid {
			t.Errorf("%s: %v", name, err)
		}
		if err != nil && strings.Contains(err.Error(), tok.Secret) {
			t.Errorf("%s: the error holds the secret: %v", name, err)
		}
	}
}
