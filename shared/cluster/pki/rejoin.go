package pki

import (
	"crypto/x509"
	"net"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// JoinConn is a connection that speaks ProtoJoin.
type JoinConn struct {
	net.Conn
	// Unverified is the client's certificate chain, if it sent one. The handshake proved only
	// that the client has the first certificate's key; see Authority.VerifyAgent.
	Unverified []*x509.Certificate
}

// AgentCertificate is a certificate that this cluster issued to an agent. It may have expired.
type AgentCertificate struct {
	NodeID          string
	Issued, Expires time.Time
}

// VerifyAgent checks that a CA that is trusted now issued the chain to an agent. It ignores
// expiry, which the caller must judge. Errors are ci.Forbidden.
func (a *Authority) VerifyAgent(chain []*x509.Certificate) (AgentCertificate, error) {
	if len(chain) == 0 {
		return AgentCertificate{}, ci.Errorf(ci.Forbidden, "the caller presented no certificate")
	}
	leaf := chain[0]
	opts := x509.VerifyOptions{
		Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(),
		CurrentTime: leaf.NotAfter, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	opts.Roots.AppendCertsFromPEM(a.CertPEM())
	for _, c := range chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	if _, err := leaf.Verify(opts); err != nil {
		return AgentCertificate{}, ci.Errorf(ci.Forbidden, "the certificate is from another cluster, or from a CA that was replaced")
	}
	who, err := certIdentity(leaf)
	if err != nil || who.Cluster != a.cluster || who.Role != RoleAgent {
		return AgentCertificate{}, ci.Errorf(ci.Forbidden, "the certificate does not belong to an agent of this cluster")
	}
	return AgentCertificate{NodeID: who.NodeID, Issued: leaf.NotBefore.Add(backdate), Expires: leaf.NotAfter}, nil
}
