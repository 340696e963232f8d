package certificates

import (
	"crypto/tls"
	"slices"
	"sync"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/slipway-ci/slipway/coordinator/state"
)

// API serves the coordinators' automatic certificates on one coordinator.
type API struct {
	Source Source
	Vault  Vault

	mu     sync.Mutex
	opened map[string]openedPair // by name
}

type openedPair struct {
	fingerprint string
	certificate *tls.Certificate
}

// Config returns the TLS configuration that answers a pending TLS-ALPN-01 challenge, or nil for any other client.
func (a *API) Config(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	c := a.find(hello)
	if c == nil || c.Challenge == "" || !slices.Equal(hello.SupportedProtos, []string{acmez.ACMETLS1Protocol}) {
		return nil, nil
	}
	cert, err := acmez.TLSALPN01ChallengeCert(acme.Challenge{
		Identifier: acme.Identifier{Type: "dns", Value: c.ID.Name}, KeyAuthorization: c.Challenge,
	})
	if err != nil {
		return nil, err
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: hello.SupportedProtos, Certificates: []tls.Certificate{*cert}}, nil
}

// Certificate returns the automatic certificate of the name that a client asks for, or nil.
func (a *API) Certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	c := a.find(hello)
	if c == nil || c.Pair == nil {
		return nil, nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	old := a.opened[c.ID.Name]
	if old.fingerprint == c.Pair.Fingerprint {
		return old.certificate, nil
	}
	key, err := a.Vault.Open(hello.Context(), "", c.ID.Purpose(), c.Pair.Key)
	if err != nil {
		return old.certificate, err
	}
	cert, err := tls.X509KeyPair([]byte(c.Pair.Chain), key)
	if err != nil {
		return old.certificate, err
	}
	if a.opened == nil {
		a.opened = map[string]openedPair{}
	}
	a.opened[c.ID.Name] = openedPair{c.Pair.Fingerprint, &cert}
	return &cert, nil
}

// find ignores a name that an administrator has removed from the account.
func (a *API) find(hello *tls.ClientHelloInfo) *state.Certificate {
	h, name := state.HTTPSOf(a.Source.View()), state.CanonicalDomain(hello.ServerName)
	if account := h.ACME(); account != nil && !slices.Contains(account.CoordinatorNames, name) {
		return nil
	}
	return h.Certificate(state.CertificateID{Name: name})
}
