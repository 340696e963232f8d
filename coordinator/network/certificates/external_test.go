package certificates

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestExternalTLS(t *testing.T) {
	t.Parallel()
	const noEffect = "have no effect for shop.test"
	for _, test := range []struct {
		name     string
		tls      *service.TLS
		hosts    []string
		upload   bool
		warnings []string
	}{
		{name: "without the key tls"},
		{name: "provided", tls: &service.TLS{Redirect: true}},
		{name: "provided for another domain", tls: &service.TLS{}, hosts: []string{"shop.test"}},
		{name: "auto below the domain", tls: &service.TLS{Auto: true}, hosts: []string{"www.example.com"}},
		{name: "auto for another domain", tls: &service.TLS{Auto: true}, hosts: []string{"shop.test"}, warnings: []string{noEffect}},
		{name: "uploaded for another domain", hosts: []string{"shop.test"}, upload: true, warnings: []string{noEffect}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newClusterWith(t, service.Config{Port: 80, Public: true, Hosts: test.hosts, TLS: test.tls})
				environment := service.Environment{Name: "prod", Domain: "example.com", ExternalTLS: true}
				c.do(&state.PutEnvironment{Environment: environment})
				if test.upload {
					c.do(&state.UploadCertificate{
						ID:   state.CertificateID{Tenant: "shop", Environment: "prod", Name: "shop.test"},
						Pair: state.KeyPair{Fingerprint: "f", Names: []string{"shop.test"}, NotAfter: time.Now().Add(90 * day)},
					})
				}
				c.lead(time.Minute)
				c.warns(test.warnings...)
				if len(c.orders) > 0 {
					t.Errorf("ordered certificates at %v", c.orders)
				}
				url := c.Store.View().URL(shopKey)
				if url != "https://shop.example.com" {
					t.Errorf("got the URL %s", url)
				}

				environment.ExternalTLS = false
				c.do(&state.PutEnvironment{Environment: environment})
				url = c.Store.View().URL(shopKey)
				if url != "http://shop.example.com" {
					t.Errorf("without the setting, got the URL %s", url)
				}
			})
		})
	}
}
