// Package certs issues and renews a coordinator's certificates, and puts TLS on its
// API listener.
package certs

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// renewInterval is the longest pause between checks of a certificate's age.
const renewInterval = 5 * time.Second

// Config is what a Node needs.
type Config struct {
	// Identity is a certificate that its provider renews. If it is nil, Authority issues
	// one to the node that NodeID returns.
	Identity  *pki.Source
	Authority *pki.Authority
	NodeID    func() (string, error)
	Life      time.Duration
	Names     Names
	// CertFile and KeyFile are the API's certificate in PEM. Both may be empty.
	CertFile, KeyFile string
	CAFile            string // where the CA certificate is written for clients
	Log               *slog.Logger
}

// Node holds the certificates of one coordinator.
type Node struct {
	cfg    Config
	source *pki.Source
	api    atomic.Pointer[tls.Certificate] // issued by the cluster CA

	file      *fileCert // set by Secure, if the API has one
	preferred preferred
}

// Open returns the node's certificates, and issues them if necessary.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	n := &Node{cfg: cfg, source: cfg.Identity}
	if n.source != nil {
		return n, nil
	}
	nodeID, err := cfg.NodeID()
	if err != nil {
		return nil, err
	}
	bundle, err := cfg.Authority.Issue(pki.RoleCoordinator, nodeID, cfg.Names.hosts(ctx), cfg.Life)
	if err != nil {
		return nil, err
	}
	if err := n.useForAPI(bundle); err != nil {
		return nil, err
	}
	n.source, err = pki.NewSource(bundle)
	return n, err
}

// Source returns the node's identity for mutual TLS.
func (n *Node) Source() *pki.Source { return n.source }

// Renew replaces the certificates at half their life, and when they are not valid yet because the clock has been set
// back, until ctx ends. It polls the clock, because timers stop while a host is suspended and certificates keep aging.
func (n *Node) Renew(ctx context.Context) error {
	if n.cfg.Identity != nil {
		return nil
	}
	return lifecycle.Every(ctx, min(renewInterval, n.cfg.Life/10), func() {
		isValid := !n.source.NotBefore().After(time.Now())
		if isValid && time.Until(n.source.NotAfter()) > n.cfg.Life/2 {
			return
		}
		if err := n.Reissue(ctx); err != nil {
			n.cfg.Log.ErrorContext(ctx, "cannot renew this node's certificate; trying again", "ends", n.source.NotAfter(), "error", err)
		}
	})
}

// Reissue gives the node new certificates and rewrites the CA file.
func (n *Node) Reissue(ctx context.Context) error {
	bundle, err := n.cfg.Authority.Issue(pki.RoleCoordinator, n.source.Identity().NodeID, n.cfg.Names.hosts(ctx), n.cfg.Life)
	if err != nil {
		return err
	}
	if err := n.source.Replace(bundle); err != nil {
		return err
	}
	if err := n.useForAPI(bundle); err != nil {
		return err
	}
	return n.WriteCA()
}

func (n *Node) useForAPI(b pki.Bundle) error {
	pair, err := tls.X509KeyPair(b.Pair, b.Pair)
	if err != nil {
		return ci.Errorf(ci.Internal, "cannot use the API's certificate: %w", err)
	}
	n.api.Store(&pair)
	return nil
}

// WriteCA writes the CA certificate to Config.CAFile.
func (n *Node) WriteCA() error {
	if n.cfg.Authority == nil {
		return nil
	}
	if err := n.cfg.Authority.WriteCert(n.cfg.CAFile); err != nil {
		return ci.Errorf(ci.Invalid, "cannot write the CA certificate: %w", err)
	}
	return nil
}

// Secure wraps the API listener in TLS and returns its URL scheme. Tokens travel over
// it, so only a loopback listener without a configured certificate stays plain.
func (n *Node) Secure(ln net.Listener) (_ net.Listener, scheme string, _ error) {
	a, ok := ln.Addr().(*net.TCPAddr)
	files := n.cfg.CertFile != "" || n.cfg.KeyFile != ""
	get := func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return n.api.Load(), nil }
	switch {
	case files && (n.cfg.CertFile == "" || n.cfg.KeyFile == ""):
		return nil, "", ci.FieldErrorf(ci.Invalid, "tls", "cannot serve the API: tls.cert_file and tls.key_file must be set together")
	case files:
		f := &fileCert{cert: n.cfg.CertFile, key: n.cfg.KeyFile}
		if _, err := f.get(nil); err != nil {
			return nil, "", ci.FieldErrorf(ci.Invalid, "tls", "cannot serve the API: %w", err)
		}
		get = n.fileOrIssued
		n.file = f
	case ok && a.IP.IsLoopback():
		return ln, "http", nil
	case n.cfg.Authority == nil:
		return nil, "", ci.FieldErrorf(ci.Invalid, "listen",
			"cannot serve the API on %s without TLS: plain HTTP is only for loopback addresses; set tls.cert_file and tls.key_file", ln.Addr())
	}
	return tls.NewListener(ln, n.serverConfig(get)), "https", nil
}
