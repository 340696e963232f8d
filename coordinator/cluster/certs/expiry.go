package certs

import (
	"crypto/x509"
	"encoding/pem"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/cluster/memberhealth"
)

// Watched returns the certificates that an operator must watch: the one in Config.CertFile, and those
// that the cluster issues itself once they are overdue. Call it after Secure.
func (n *Node) Watched(now time.Time) []memberhealth.Certificate {
	all := []memberhealth.Certificate{{
		Name: "its node certificate", NotAfter: n.source.NotAfter(), Notice: n.cfg.Life / 4, Remedy: "its log says why it is not renewed",
	}}
	if n.cfg.Authority != nil {
		all = append(all, memberhealth.Certificate{
			Name: "the certificate of the cluster's CA", NotAfter: latestEnd(n.cfg.Authority.CertPEM()),
			Notice: memberhealth.Notice, Remedy: "run `slipway cluster rotate-ca`",
		})
	}
	all = slices.DeleteFunc(all, func(c memberhealth.Certificate) bool { return !c.Due(now) })
	if n.file != nil {
		pair, _ := n.file.get(nil) // it falls back to the pair that Secure has loaded
		all = append(all, memberhealth.APICertificate(n.cfg.CertFile, pair.Certificate))
	}
	return all
}

// latestEnd returns when the newest CA expires. There are two during a rotation.
func latestEnd(roots []byte) time.Time {
	var end time.Time
	for {
		var block *pem.Block
		block, roots = pem.Decode(roots)
		if block == nil {
			return end
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err == nil && cert.NotAfter.After(end) {
			end = cert.NotAfter
		}
	}
}
