package certificates

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"strings"
	"testing"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

type testCertificate struct {
	*x509.Certificate
	signer   crypto.Signer
	pem, key string
}

func issue(parent *testCertificate, name string, edit func(*x509.Certificate)) *testCertificate {
	signer, key, err := newKey()
	if err != nil {
		panic(err)
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour)}
	if template.IsCA = !strings.Contains(name, "."); !template.IsCA {
		template.DNSNames = []string{name}
	}
	if edit != nil {
		edit(template)
	}
	if parent == nil {
		parent = &testCertificate{Certificate: template, signer: signer}
	}
	der := must(x509.CreateCertificate(rand.Reader, template, parent.Certificate, signer.Public(), parent.signer))
	text := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	return &testCertificate{must(x509.ParseCertificate(der)), signer, text, string(key)}
}

func TestParse(t *testing.T) {
	t.Parallel()
	root := issue(nil, "root", nil)
	middle := issue(root, "middle", nil)
	leaf := issue(middle, "Shop.test", nil)
	edited := func(edit func(*x509.Certificate)) string {
		c := issue(middle, "shop.test", edit)
		return c.pem + c.key
	}
	chain := leaf.pem + middle.pem
	const legacyHeader = "KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n"
	for name, c := range map[string]struct{ chain, key, refusal string }{
		"chain":            {chain + root.pem, leaf.key, ""},
		"one file":         {leaf.key + "Bag Attributes\n" + chain, "", ""},
		"Windows":          {"\ufeff" + strings.ReplaceAll(chain, "\n", "\r\n"), leaf.key, ""},
		"no line break":    {strings.TrimSpace(leaf.pem) + middle.pem, leaf.key, ""},
		"other key":        {chain, root.key, "does not match"},
		"reversed":         {middle.pem + leaf.pem, leaf.key, "must be first"},
		"root too early":   {leaf.pem + root.pem + middle.pem, leaf.key, "wrong order"},
		"cut off":          {chain[:len(chain)-40], leaf.key, "cut off"},
		"swapped files":    {leaf.key, chain, `"PRIVATE KEY", but no CERTIFICATE`},
		"not PEM":          {"0\x82", leaf.key, "not in PEM"},
		"no key":           {chain, "", "key is missing"},
		"encrypted":        {chain, strings.ReplaceAll(leaf.key, "PRIVATE", "ENCRYPTED PRIVATE"), "encrypted"},
		"legacy encrypted": {chain, strings.Replace(leaf.key, "KEY-----\n", legacyHeader, 1), "encrypted"},
		"too large":        {strings.Repeat(chain, 100), leaf.key, "KiB"},
		"expired":          {edited(func(c *x509.Certificate) { c.NotAfter = time.Unix(0, 0) }), "", "expired on 1970"},
		"future":           {edited(func(c *x509.Certificate) { c.NotBefore = c.NotAfter }), "", "not valid before"},
		"common name":      {edited(func(c *x509.Certificate) { c.DNSNames = nil }), "", "no DNS name"},
		"control byte":     {edited(func(c *x509.Certificate) { c.DNSNames = []string{"a\x00b"} }), "", "invalid DNS name"},
		"for clients": {
			edited(func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} }), "", "serverAuth",
		},
	} {
		u, err := Parse(c.chain, c.key, time.Now())
		switch {
		case (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal):
			t.Errorf("%s: got %v, want %q", name, err, c.refusal)
		case err == nil && (u.Name() != "shop.test" || !strings.HasPrefix(u.pair.Chain, chain) || strings.Contains(u.pair.Chain, "KEY-")):
			t.Errorf("%s: got %+v", name, u.pair)
		}
	}
	if u := must(Parse(leaf.pem, leaf.key, time.Now())); len(u.Warnings) != 1 || !strings.Contains(u.Warnings[0], "no intermediate") {
		t.Errorf("got %q", u.Warnings)
	}
}

// A proxy can load whatever Parse accepts.
func FuzzParse(f *testing.F) {
	c := issue(nil, "shop.test", nil)
	f.Add(c.pem, c.key)
	f.Add(c.key+c.pem+c.pem, "")
	f.Fuzz(func(t *testing.T, chain, key string) {
		if u, err := Parse(chain, key, c.NotBefore); err == nil {
			if _, err := tls.X509KeyPair([]byte(u.pair.Chain), u.key); err != nil {
				t.Error(err)
			}
		}
	})
}
