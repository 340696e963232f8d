package pki

import (
	"fmt"
	"slices"
)

// An authority is replaced without a moment in which nodes do not trust each other:
//
//	all trust both ──> the new one signs, and all renew ──> the old one is forgotten
//
// What the new one signs carries its key's certificate by the old one (cross-signed),
// so that a node or a client that missed the first phase trusts it all the same.

// Successor makes an authority that speaks for the same cluster, and vouches for it.
func (a *Authority) Successor() (*Authority, error) {
	key, cert, err := newAuthorityKey(a.cluster)
	if err != nil {
		return nil, err
	}
	by, tmpl := a.now.Load(), authorityTemplate(a.cluster)
	tmpl.MaxPathLen, tmpl.MaxPathLenZero, tmpl.NotAfter = 0, true, by.cert.NotAfter
	cross, err := sign(tmpl, by.cert, key, by.key)
	if err != nil {
		return nil, fmt.Errorf("cannot sign the new certificate authority: %w", err)
	}
	return authorityOf(a.cluster, signer{cert: cert, key: key, cross: encodeCert(cross.Raw), roots: encodeCert(cert.Raw)}), nil
}

// Alone returns the authority without a word of those before it.
func (a *Authority) Alone() *Authority {
	s := a.now.Load()
	return authorityOf(a.cluster, signer{cert: s.cert, key: s.key, roots: encodeCert(s.cert.Raw)})
}

// Become makes a sign as next does from now on, for all who hold a. Also is trusted
// beside it; nil for nobody.
func (a *Authority) Become(next, also *Authority) {
	s := *next.now.Load()
	s.roots = encodeCert(s.cert.Raw)
	if also != nil && also.Pin() != next.Pin() {
		s.roots = slices.Concat(s.roots, encodeCert(also.now.Load().cert.Raw))
	}
	a.now.Store(&s)
}
