package memberhealth

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"strings"
	"testing"
	"time"
)

func TestWarnings(t *testing.T) {
	t.Parallel()
	now := time.Now()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	chain := func(days ...int) Report {
		var all [][]byte
		for _, n := range days {
			template := &x509.Certificate{NotAfter: now.AddDate(0, 0, n)}
			der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, der)
		}
		return Report{Certificates: []Certificate{APICertificate("api.pem", all)}}
	}
	for name, c := range map[string]struct {
		report Report
		want   string
	}{
		"a small, empty disk":     {Report{Disk: Disk{Free: 300 << 20, Size: 400 << 20}}, ""},
		"a small, full disk":      {Report{Disk: Disk{Free: 90 << 20, Size: 400 << 20}}, "90 of 400 MiB"},
		"a twentieth of 100 GiB":  {Report{Disk: Disk{Free: 5 << 30, Size: 100 << 30}}, "MiB free"},
		"a twentieth of 1 TiB":    {Report{Disk: Disk{Free: 50 << 30, Size: 1 << 40}}, ""},
		"a valid chain":           {chain(15, 900), ""},
		"an expiring certificate": {chain(13, 900), "api.pem expires"},
		"an expired intermediate": {chain(90, -1), "in api.pem expired"},
	} {
		got := strings.Join(c.report.Warnings(now), "")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: the warning is %q", name, got)
		}
	}
}
