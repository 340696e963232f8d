package certs

import "crypto/tls"

// preferred is a source of certificates that takes precedence for some clients.
type preferred struct {
	config      func(*tls.ClientHelloInfo) (*tls.Config, error)
	certificate func(*tls.ClientHelloInfo) *tls.Certificate
}

// Prefer gives some clients of the API another TLS configuration or certificate. Both functions
// return nil for all other clients. Call it before the listener of Secure accepts connections.
func (n *Node) Prefer(config func(*tls.ClientHelloInfo) (*tls.Config, error), certificate func(*tls.ClientHelloInfo) *tls.Certificate) {
	n.preferred = preferred{config, certificate}
}

func (n *Node) serverConfig(fallback func(*tls.ClientHelloInfo) (*tls.Certificate, error)) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"},
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if n.preferred.config == nil {
				return nil, nil
			}
			return n.preferred.config(hello)
		},
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if n.preferred.certificate != nil {
				if cert := n.preferred.certificate(hello); cert != nil {
					return cert, nil
				}
			}
			return fallback(hello)
		},
	}
}
