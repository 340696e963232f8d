package certs

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"sync"
	"time"
)

// rereadAfter is how long a certificate is used before its files are read again.
const rereadAfter = 5 * time.Second

// fileCert is an API certificate in files that an external tool replaces.
type fileCert struct {
	cert, key string

	mu   sync.Mutex
	pair *tls.Certificate
	read time.Time
}

func (f *fileCert) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pair != nil && time.Since(f.read) < rereadAfter {
		return f.pair, nil
	}
	pair, err := tls.LoadX509KeyPair(f.cert, f.key)
	if err != nil {
		if f.pair != nil {
			return f.pair, nil // half replaced: the old pair is valid until it expires
		}
		return nil, err
	}
	f.pair, f.read = &pair, time.Now()
	return f.pair, nil
}

// fileOrIssued returns the certificate of the files, unless only the one from the cluster's CA suits the client.
func (n *Node) fileOrIssued(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	file, err := n.file.get(hello)
	if err != nil {
		return nil, err
	}
	issued := n.api.Load()
	local, _, _ := net.SplitHostPort(hello.Conn.LocalAddr().String()) // empty unless it is a TCP address
	if issued != nil && prefersIssued(file.Leaf, issued.Leaf, hello.ServerName, net.ParseIP(local)) {
		return issued, nil
	}
	return file, nil
}

// prefersIssued chooses the certificate for a client that has reached the address local. A client sends
// no name if it has dialed an IP address.
func prefersIssued(file, issued *x509.Certificate, name string, local net.IP) bool {
	if name != "" {
		return file.VerifyHostname(name) != nil && issued.VerifyHostname(name) == nil
	}
	if local.IsLoopback() {
		return file.VerifyHostname(local.String()) != nil
	}
	// Behind NAT, the client may have dialed any of the file's addresses.
	return len(file.IPAddresses) == 0
}
