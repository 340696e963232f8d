//go:build linux

package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/freeport"
)

// chains are the ways to connect two Caddys. HTTP/2 is Caddy's default, and the faster chain is the baseline.
var chains = []struct{ name, version string }{
	{"two Caddys, HTTP/2", "2"},
	{"two Caddys, HTTP/1.1", "1.1"},
}

// innerCaddyConfig is the Caddy on the backend's host. Like Slipway, it keeps the forwarding headers of the first proxy.
const innerCaddyConfig = `{
	admin off
	auto_https off
	servers {
		protocols h1 h2
	}
}
https://%[1]s:%[2]s {
	bind 127.0.0.1
	tls %[4]s/inner.crt %[4]s/inner.key {
		client_auth {
			mode require_and_verify
			trusted_ca_cert_file %[4]s/outer.crt
		}
	}
	reverse_proxy %[3]s {
		trusted_proxies 127.0.0.1
		transport http {
			keepalive_idle_conns_per_host 1024
			compression off
		}
	}
}
`

// outerCaddyConfig is the Caddy that receives the client's request.
const outerCaddyConfig = `{
	admin off
	auto_https off
}
http://%[1]s:%[2]s {
	bind 127.0.0.1
	reverse_proxy %[3]s {
		transport http {
			tls_server_name %[1]s
			tls_trusted_ca_certs %[4]s/inner.crt
			tls_client_auth %[4]s/outer.crt %[4]s/outer.key
			versions %[5]s
			keepalive_idle_conns_per_host 1024
			compression off
		}
	}
}
`

// startChains starts a Caddy that requires a client certificate, and one in front of it for each chain.
func (s *servers) startChains(backend string) error {
	free, err := freeport.Reserve(1 + len(chains))
	if err != nil {
		return err
	}
	s.inner = free[0]
	for _, name := range []string{"inner", "outer"} {
		if err := writeCertificate(filepath.Join(s.dir, name)); err != nil {
			return err
		}
	}
	config := fmt.Sprintf(innerCaddyConfig, hostName, portOf(s.inner), backend, s.dir)
	if err := s.startProgram("inner", config, caddyCommand); err != nil {
		return err
	}
	for i, chain := range chains {
		address := free[1+i]
		config := fmt.Sprintf(outerCaddyConfig, hostName, portOf(address), s.inner, s.dir, chain.version)
		if err := s.startProgram("outer-"+chain.version, config, caddyCommand); err != nil {
			return err
		}
		s.targets = append(s.targets, target{chain.name, address})
	}
	return nil
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

// writeCertificate writes a self-signed certificate to base.crt, and its key to base.key.
func writeCertificate(base string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{DNSNames: []string{hostName}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0)}
	template.Subject.CommonName = filepath.Base(base)
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(base+".crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o600),
		os.WriteFile(base+".key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600),
	)
}

// checkMutualTLS fails unless the inner Caddy refuses the handshake of a client that has no certificate.
func (s *servers) checkMutualTLS(ctx context.Context) error {
	cert, err := os.ReadFile(filepath.Join(s.dir, "inner.crt"))
	if err != nil {
		return err
	}
	config := &tls.Config{ServerName: hostName, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(cert)
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", s.inner)
	if err == nil {
		defer conn.Close()
		// In TLS 1.3 the refusal arrives after the client has finished its handshake.
		_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
		_, err = conn.Read(make([]byte, 1))
	}
	refused := err != nil && strings.Contains(err.Error(), "remote error") && strings.Contains(err.Error(), "certificate")
	if !refused {
		return fmt.Errorf("the second Caddy does not require a client certificate: a connection without one ended with: %w", err)
	}
	return nil
}
