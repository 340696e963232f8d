package pki

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Source holds what a node shows and whom it trusts at the moment. Configurations
// made from it follow Replace from the next handshake on.
type Source struct {
	current atomic.Pointer[material]
	refuse  atomic.Pointer[func(Identity) error]
}

type material struct {
	who     Identity
	pair    tls.Certificate
	roots   *x509.CertPool
	rootDER [][]byte
}

// NewSource returns a source that holds b.
func NewSource(b Bundle) (*Source, error) {
	s := &Source{}
	return s, s.Replace(b)
}

// Replace puts b in place of what the source holds: pair and roots together.
func (s *Source) Replace(b Bundle) error {
	certs, key, err := decode(b.Pair)
	if err != nil {
		return ci.Errorf(ci.Invalid, "cannot use the node's certificate: %w", err)
	}
	m := &material{roots: x509.NewCertPool(), rootDER: ders(b.Roots), pair: tls.Certificate{PrivateKey: key, Leaf: certs[0]}}
	for _, c := range certs {
		m.pair.Certificate = append(m.pair.Certificate, c.Raw)
	}
	if !m.roots.AppendCertsFromPEM(b.Roots) {
		return ci.Errorf(ci.Invalid, "cannot use the node's certificate: it has no CA certificate")
	}
	if m.who, err = certIdentity(certs[0]); err != nil {
		return err
	}
	if old := s.current.Load(); old != nil && old.who != m.who {
		return ci.Errorf(ci.Invalid, "cannot use the certificate of %s: this node is %s", m.who, old.who)
	}
	s.current.Store(m)
	return nil
}

// Refuse sets what is asked of every peer that shows a good certificate, on both
// sides of a handshake: an error ends it. It is how a node that was removed is
// kept out before its certificate ends. Connections that stand are not its
// matter.
func (s *Source) Refuse(peer func(Identity) error) { s.refuse.Store(&peer) }

// Admit asks what Refuse has set: calls on connections that stand are looked at so.
func (s *Source) Admit(peer Identity) error {
	if f := s.refuse.Load(); f != nil {
		return (*f)(peer)
	}
	return nil
}

// Identity returns who this node is.
func (s *Source) Identity() Identity { return s.current.Load().who }

// Older reports whether the peer is another process than this one, though it has the same
// identity, and began before it. Each process has a certificate of its own.
func (s *Source) Older(cs tls.ConnectionState) bool {
	m := s.current.Load()
	if len(cs.PeerCertificates) == 0 {
		return false
	}
	peer, own := cs.PeerCertificates[0], m.pair.Leaf
	who, err := certIdentity(peer)
	if err != nil || who != m.who || peer.Equal(own) {
		return false
	}
	return cmp.Or(peer.NotBefore.Compare(own.NotBefore), bytes.Compare(peer.Raw, own.Raw)) < 0
}

// NotBefore returns from when on the node's certificate is good: a little before
// it was made.
func (s *Source) NotBefore() time.Time { return s.current.Load().pair.Leaf.NotBefore }

// NotAfter returns when the node's certificate ends.
func (s *Source) NotAfter() time.Time { return s.current.Load().pair.Leaf.NotAfter }

// Rule says which roles may speak a protocol on a listener.
type Rule struct {
	Proto string
	Roles []Role
	// Open lets clients without a certificate speak the protocol. A certificate that
	// one sends is not verified and gives no identity; Roles plays no part then.
	Open bool
}

// NodeRules are those of a coordinator's node port.
func NodeRules() []Rule {
	return []Rule{
		{Proto: ProtoRaft, Roles: []Role{RoleCoordinator}},
		{Proto: ProtoHTTP, Roles: []Role{RoleAgent, RoleCoordinator}},
		{Proto: ProtoJoin, Open: true},
	}
}

// ServerConfig returns the configuration of a listener: TLS 1.3, a certificate
// of this cluster required, one of the protocols in the rules negotiated, and
// the role checked against that protocol's rule. A client that is refused
// learns of it at its first read. A client that offers an open protocol gets
// that one or nothing.
func (s *Source) ServerConfig(rules ...Rule) *tls.Config {
	var protos []string
	for _, r := range rules {
		if !r.Open {
			protos = append(protos, r.Proto)
		}
	}
	forNow := func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		m := s.current.Load()
		for _, r := range rules {
			if r.Open && slices.Contains(hello.SupportedProtos, r.Proto) {
				return m.openConfig(r.Proto), nil
			}
		}
		return &tls.Config{
			MinVersion:             tls.VersionTLS13,
			NextProtos:             protos,
			Certificates:           []tls.Certificate{m.pair},
			ClientAuth:             tls.RequireAndVerifyClientCert,
			ClientCAs:              m.roots,
			SessionTicketsDisabled: true, // each connection shows a certificate that is still good
			VerifyConnection:       func(cs tls.ConnectionState) error { return s.verifyClient(m, rules, &cs) },
		}, nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: protos, GetConfigForClient: forNow}
}

func (s *Source) verifyClient(m *material, rules []Rule, cs *tls.ConnectionState) error {
	i := slices.IndexFunc(rules, func(r Rule) bool { return !r.Open && r.Proto == cs.NegotiatedProtocol })
	if i < 0 {
		return ci.Errorf(ci.Forbidden, "the client supports none of this port's protocols")
	}
	peer, err := m.peer(cs)
	if err != nil {
		return err
	}
	if !slices.Contains(rules[i].Roles, peer.Role) {
		return ci.Errorf(ci.Forbidden, "%s is not allowed to use the protocol %s", peer, cs.NegotiatedProtocol)
	}
	return s.Admit(peer)
}

// openConfig is for clients that have no certificate yet. They know no more of
// the cluster than a hash of its authority, so that is shown too.
func (m *material) openConfig(proto string) *tls.Config {
	pair := m.pair
	pair.Certificate = slices.Concat(m.pair.Certificate, m.rootDER)
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{proto},
		Certificates:           []tls.Certificate{pair},
		ClientAuth:             tls.RequestClientCert, // see JoinConn
		SessionTicketsDisabled: true,
	}
}

// ders returns the certificates of a PEM text as they are on the wire.
func ders(text []byte) (out [][]byte) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == blockCert {
			out = append(out, block.Bytes)
		}
	}
	return out
}

// ClientConfig returns the configuration for dialling a node of the given role,
// and the very node when nodeID is not empty. The address dialled plays no
// part. Ask for one per dial: the roots are those of the moment of the call.
func (s *Source) ClientConfig(role Role, nodeID string, proto string) *tls.Config {
	m := s.current.Load()
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{proto},
		ServerName: serverName(m.who.Cluster, role),
		RootCAs:    m.roots,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &s.current.Load().pair, nil
		},
		VerifyConnection: func(cs tls.ConnectionState) error {
			peer, err := m.peer(&cs)
			switch {
			case err != nil:
				return err
			case peer.Role != role:
				return ci.Errorf(ci.Unauthenticated, "dialled a %s but found %s", role, peer)
			case nodeID != "" && peer.NodeID != nodeID:
				return ci.Errorf(ci.Unauthenticated, "dialled node %s but found %s", nodeID, peer)
			case cs.NegotiatedProtocol != proto:
				return ci.Errorf(ci.Unavailable, "%s does not support the protocol %s", peer, proto)
			}
			return s.Admit(peer)
		},
	}
}

// peer returns the peer's identity if it is of this node's own cluster.
func (m *material) peer(cs *tls.ConnectionState) (Identity, error) {
	peer, err := PeerIdentity(cs)
	if err != nil {
		return Identity{}, err
	}
	if peer.Cluster != m.who.Cluster {
		return Identity{}, ci.Errorf(ci.Unauthenticated, "%s belongs to a different cluster than %s", peer, m.who)
	}
	return peer, nil
}
