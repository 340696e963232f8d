//go:build e2e

package e2e

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	encoding "encoding/binary"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// pebbleKey is the key of the external account binding "slipway", in standard base64 as some CAs hand it out.
const pebbleKey = "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W"

// pebble is an ACME server that validates challenges on loopback.
type pebble struct {
	directory, caFile, keyFile, log string
	roots                           *x509.CertPool // of the certificates that it issues
	// unknown has the names without DNS records. All others are 127.0.0.1.
	unknown sync.Map
}

// startPebble starts a CA that calls the given ports, and whose certificates last for life.
func startPebble(t *testing.T, httpPort, tlsPort int, life time.Duration) *pebble {
	t.Helper()
	bin, dir, address, management := needs.Cached(t, "pebble-v2.10.3/pebble", ".ci/install/pebble"), t.TempDir(), free(t), free(t)
	p := &pebble{directory: "https://" + address + "/dir", keyFile: filepath.Join(dir, "eab"), log: filepath.Join(dir, "log")}
	var key string
	p.caFile, key = selfSigned(t, "localhost")
	config := fmt.Sprintf(`{"pebble": {"listenAddress": %q, "managementListenAddress": %q, "certificate": %q, "privateKey": %q,
		"httpPort": %d, "tlsPort": %d, "keyAlgorithm": "ecdsa", "retryAfter": {"authz": 1, "order": 1},
		"externalAccountBindingRequired": true, "externalAccountMACKeys": {"slipway": %q},
		"profiles": {"default": {"description": "test", "validityPeriod": %d}}}}`,
		address, management, p.caFile, key, httpPort, tlsPort, pebbleKey, int(life.Seconds()))
	for path, text := range map[string]string{filepath.Join(dir, "config"): config, p.keyFile: pebbleKey + "\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// Pebble logs to standard output. Without reuse, each order validates its challenge.
	cmd := exec.Command("sh", "-c", `exec "$@" >&2`, "sh", bin, "-config", filepath.Join(dir, "config"), "-dnsserver", p.serveDNS(t))
	cmd.Env = []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_AUTHZREUSE=0"}
	proc := startProcess(t, cmd, p.log)
	t.Cleanup(func() {
		stopProcess(t, proc, syscall.SIGKILL)
		if raw, _ := os.ReadFile(p.log); t.Failed() {
			t.Logf("--- log of Pebble\n%s", raw[max(0, len(raw)-6000):])
		}
	})
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: poolOf(t, p.caFile)}, DisableKeepAlives: true}}
	p.roots = x509.NewCertPool()
	poll(t, "Pebble serves its directory and its root", func() bool {
		_, _, directory := getText(client, p.directory)
		_, root, _ := getText(client, "https://"+management+"/roots/0")
		return directory == nil && p.roots.AppendCertsFromPEM([]byte(root))
	})
	return p
}

// account returns the command that registers a cluster.
func (p *pebble) account() []string {
	return []string{
		"acme", "set", "--directory", p.directory, "--directory-ca-file", p.caFile, "--email", "ops@example.com",
		"--agree-to-terms", "--eab-key-id", "slipway", "--eab-key-file", p.keyFile,
	}
}

// serveDNS answers queries over TCP, and returns its address.
func (p *pebble) serveDNS(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { l.Close(); wg.Wait() })
	wg.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			wg.Go(func() { p.answer(conn) })
		}
	})
	return l.Addr().String()
}

func (p *pebble) answer(conn net.Conn) {
	defer conn.Close()
	var size uint16
	var m dnsmessage.Message
	if encoding.Read(conn, encoding.BigEndian, &size) != nil {
		return
	}
	query, _ := io.ReadAll(io.LimitReader(conn, int64(size)))
	if m.Unpack(query) != nil || len(m.Questions) != 1 {
		return
	}
	q := m.Questions[0]
	if _, unknown := p.unknown.Load(strings.TrimSuffix(q.Name.String(), ".")); !unknown && q.Type == dnsmessage.TypeA {
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}},
		}}
	}
	m.Response = true
	if packed, err := m.Pack(); err == nil {
		_, _ = conn.Write(append(encoding.BigEndian.AppendUint16(nil, uint16(len(packed))), packed...))
	}
}

// selfSigned writes a certificate for the names and for 127.0.0.1, and its key.
func selfSigned(t *testing.T, names ...string) (certFile, keyFile string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: names[0]}, DNSNames: names, IPAddresses: []net.IP{{127, 0, 0, 1}},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	certFile, keyFile = filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	files := map[string]*pem.Block{certFile: {Type: "CERTIFICATE", Bytes: cert}, keyFile: {Type: "EC PRIVATE KEY", Bytes: private}}
	for path, block := range files {
		if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return certFile, keyFile
}

func poolOf(t *testing.T, file string) *x509.CertPool {
	t.Helper()
	pool := x509.NewCertPool()
	if text, err := os.ReadFile(file); err != nil || !pool.AppendCertsFromPEM(text) {
		t.Fatalf("cannot read %s: %v", file, err)
	}
	return pool
}

// loopbackClient opens a connection to a port of 127.0.0.1 for each request, and follows no redirect. It verifies a
// certificate as of its start, so that a short-lived one does not fail a test on a slow machine.
func loopbackClient(port int, roots *x509.CertPool) *http.Client {
	verify := func(cs tls.ConnectionState) error {
		leaf, intermediates := cs.PeerCertificates[0], x509.NewCertPool()
		for _, c := range cs.PeerCertificates[1:] {
			intermediates.AddCert(c)
		}
		_, err := leaf.Verify(x509.VerifyOptions{DNSName: cs.ServerName, Roots: roots, Intermediates: intermediates, CurrentTime: leaf.NotBefore})
		return err
	}
	return &http.Client{
		Timeout: patience, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true, VerifyConnection: verify},
			DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return (&net.Dialer{}).DialContext(ctx, network, fmt.Sprint("127.0.0.1:", port))
			},
		},
	}
}

func getText(client *http.Client, url string) (res *http.Response, body string, err error) {
	if res, err = client.Get(url); err != nil {
		return nil, "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return res, strings.TrimSpace(string(text)), err
}
