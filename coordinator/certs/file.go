package certs

import (
	"crypto/tls"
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
