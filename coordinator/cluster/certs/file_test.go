package certs

import (
	"bytes"
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// A pair of files that is replaced is used without a restart, and one that is
// half replaced does no harm.
func TestCertificateFilesAreReadAgain(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	secret, err := pki.CreateSecret(filepath.Join(dir, "cluster.secret"))
	if err != nil {
		t.Fatal(err)
	}
	f := &fileCert{cert: filepath.Join(dir, "cert"), key: filepath.Join(dir, "key")}
	put := func() []byte {
		b, err := secret.Authority.Issue(pki.RoleCoordinator, "a", nil, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{f.cert, f.key} {
			if err := os.WriteFile(path, b.Pair, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		f.read = time.Time{}
		pair, err := f.get(nil)
		if err != nil {
			t.Fatal(err)
		}
		return pair.Certificate[0]
	}
	first := put()
	second := put()
	if bytes.Equal(first, second) {
		t.Error("the first certificate is still in use")
	}
	if err := os.WriteFile(f.key, []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	f.read = time.Time{}
	if pair, err := f.get(nil); err != nil || !bytes.Equal(pair.Certificate[0], second) {
		t.Errorf("with half a pair: %v", err)
	}
}

func TestFileServesOnlyItsNames(t *testing.T) {
	t.Parallel()
	named := &x509.Certificate{DNSNames: []string{"*.example.com"}}
	numbered := &x509.Certificate{IPAddresses: []net.IP{net.ParseIP("192.0.2.1")}}
	issued := &x509.Certificate{DNSNames: []string{"localhost", "ci.example.com"}}
	for name, tt := range map[string]struct {
		file        *x509.Certificate
		name, local string
		wantIssued  bool
	}{
		"name in both":       {file: named, name: "ci.example.com", local: "127.0.0.1"},
		"name in neither":    {file: named, name: "other.invalid", local: "10.0.0.1"},
		"localhost":          {file: named, name: "localhost", local: "127.0.0.1", wantIssued: true},
		"advertised address": {file: named, local: "10.0.0.1", wantIssued: true},
		"address behind NAT": {file: numbered, local: "10.0.0.1"},
		"loopback address":   {file: numbered, local: "127.0.0.1", wantIssued: true},
	} {
		got := prefersIssued(tt.file, issued, tt.name, net.ParseIP(tt.local))
		if got != tt.wantIssued {
			t.Errorf("%s: serves the issued certificate: %t", name, got)
		}
	}
}
