package coordinator

import (
	"context"
	"crypto/tls"

	"github.com/slipway-ci/slipway/coordinator/network/certificates"
)

// orderCertificates runs on the leader.
func (c *coordinator) orderCertificates(ctx context.Context) error {
	return (&certificates.Leader{Source: c.store, Proposer: c.node, Vault: c.vault, Log: c.cfg.Log}).Run(ctx, c.loops)
}

// wireCertificates lets the API serve automatic certificates. It needs the vault.
func (c *coordinator) wireCertificates() {
	automatic := &certificates.API{Source: c.store, Vault: c.vault}
	c.certs.Prefer(automatic.Config, func(hello *tls.ClientHelloInfo) *tls.Certificate {
		cert, err := automatic.Certificate(hello)
		if err != nil {
			c.cfg.Log.Warn("cannot use the API's automatic certificate", "name", hello.ServerName, "error", err)
		}
		return cert
	})
}
