package pki

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	tokenMark = "SWJ1"
	// pinLength is in hex digits: 128 bits, which nobody finds a second
	// certificate for.
	pinLength = 32
	// secretBytes are drawn for a token: nobody guesses it, however fast.
	secretBytes = 32
	secretForm  = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
)

// JoinToken lets a host become a node: SWJ1.<role>.<pin>.<secret>. The pin tells
// the host which cluster it may trust, the secret tells the cluster which host.
type JoinToken struct {
	Role   Role
	Pin    string // of the authority; see Authority.Pin
	Secret string
}

// NewJoinToken draws a token for the authority's cluster.
func NewJoinToken(role Role, pin string) JoinToken {
	return JoinToken{Role: role, Pin: pin, Secret: id.Secret(secretBytes)}
}

// String returns the token as people carry it.
func (t JoinToken) String() string {
	return strings.Join([]string{tokenMark, string(t.Role), t.Pin, t.Secret}, ".")
}

// Hash returns what a cluster keeps of the token: the hex sha256 of its secret.
func (t JoinToken) Hash() string {
	sum := sha256.Sum256([]byte(t.Secret))
	return hex.EncodeToString(sum[:])
}

// ParseJoinToken reads a token. Its errors never hold the secret.
func ParseJoinToken(text string) (JoinToken, error) {
	bad := func(why string) (JoinToken, error) {
		return JoinToken{}, ci.FieldErrorf(ci.Invalid, "token",
			"this is not a join token: %s; a token looks like SWJ1.agent.<hash>.<secret>, and `slipway agent token create` creates one", why)
	}
	part := strings.Split(strings.TrimSpace(text), ".")
	if part[0] != tokenMark {
		return bad("it does not begin with " + tokenMark)
	}
	if len(part) != 4 {
		return bad("it does not have four parts; check that all of it was copied")
	}
	t := JoinToken{Role: Role(part[1]), Pin: part[2], Secret: part[3]}
	switch {
	case t.Role != RoleAgent && t.Role != RoleCoordinator:
		return bad("it is for neither an agent nor a coordinator")
	case len(t.Pin) != pinLength || strings.Trim(t.Pin, "0123456789abcdef") != "":
		return bad("its CA hash is not 32 hexadecimal digits")
	case len(t.Secret) < 32 || strings.Trim(t.Secret, secretForm) != "":
		return bad("its secret is too short or has invalid characters; check that all of it was copied")
	}
	return t, nil
}

// Pin names the authority in a join token: the beginning of its certificate's
// hex sha256.
func (a *Authority) Pin() string { return pinOf(a.now.Load().cert.Raw) }

// Trusts reports whether the pin is that of the authority, or of one that it replaces
// or that replaces it.
func (a *Authority) Trusts(pin string) bool {
	return slices.ContainsFunc(ders(a.CertPEM()), func(der []byte) bool { return pinOf(der) == pin })
}

// Pin returns the name of the authority that the node trusts; of two, while one
// replaces the other, the first.
func (s *Source) Pin() string { return pinOf(s.current.Load().rootDER[0]) }

func pinOf(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])[:pinLength]
}

// Pin returns the configuration for dialling a coordinator's node port without a
// certificate, under ProtoJoin. The coordinator must show an authority of this
// pin and a certificate of it for a coordinator; address and name play no part.
func Pin(pin string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{ProtoJoin},
		// What the library checks is names; VerifyConnection checks more.
		InsecureSkipVerify: true,
		VerifyConnection:   func(cs tls.ConnectionState) error { return verifyPin(cs, pin) },
	}
}

func verifyPin(cs tls.ConnectionState, pin string) error {
	if cs.NegotiatedProtocol != ProtoJoin {
		return ci.Errorf(ci.Unavailable, "this is not a slipway node port, or it does not accept joining nodes")
	}
	roots, between := x509.NewCertPool(), x509.NewCertPool()
	found := false
	for _, c := range cs.PeerCertificates[1:] {
		between.AddCert(c)
		if c.IsCA && pinOf(c.Raw) == pin {
			roots.AddCert(c)
			found = true
		}
	}
	if !found {
		return ci.FieldErrorf(ci.Unauthenticated, "token",
			"the coordinator is a member of another cluster than the token's (its CA hash does not begin with %s), or its CA was replaced since the token was created: check the address, or create another token", pin)
	}
	leaf := cs.PeerCertificates[0]
	who, err := certIdentity(leaf)
	if err != nil {
		return err
	}
	if who.Role != RoleCoordinator {
		return ci.Errorf(ci.Unauthenticated, "dialled a coordinator but found %s", who)
	}
	_, err = leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, DNSName: serverName(who.Cluster, RoleCoordinator)})
	if err != nil {
		return ci.Errorf(ci.Unauthenticated, "cannot trust the coordinator's certificate: %w", err)
	}
	return nil
}
