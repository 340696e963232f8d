package proxy

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

// site adds a service that answers with its name and the path that it has received.
func (c *cluster) site(name string, sites ...service.Site) *service.Route {
	r := c.service(name, service.ProtocolHTTP, 80)
	r.Sites = sites
	c.nodes[0].run(r, service.InstanceID(name), func(w http.ResponseWriter, req *http.Request) { fmt.Fprint(w, name, " ", req.RequestURI) })
	return r
}

func keyPair(name string) service.KeyPair {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{DNSNames: []string{name}, NotAfter: time.Now().Add(time.Hour)}
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return service.KeyPair{
		ID: name, Chain: encode("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))),
		Key: encode("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key))),
	}
}

// trusting returns a client that trusts a certificate, sends a fixed server name if there is one, and follows no redirect.
func (n *node) trusting(pair service.KeyPair, serverName string) *http.Client {
	client, roots := n.public(), x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(pair.Chain))
	client.Transport.(*http.Transport).TLSClientConfig = &tls.Config{RootCAs: roots, ServerName: serverName}
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return client
}

func TestWildcardsAndPaths(t *testing.T) {
	c := newCluster(t, 2)
	c.site("root", service.Site{Host: "example.com"})
	c.site("shop", service.Site{Host: "example.com", Path: "/shop"}, service.Site{Host: "only.pages.test", Path: "/shop"})
	c.site("admin", service.Site{Host: "example.com", Path: "/shop/admin"})
	c.site("wild", service.Site{Host: "*.pages.test", Except: []string{"reserved.pages.test"}})
	c.apply()
	for url, want := range map[string]string{
		"example.com":                      "200 root /",
		"example.com/shopping":             "200 root /shopping",
		"example.com/Shop":                 "200 root /Shop",
		"example.com/shop":                 "200 shop /shop",
		"EXAMPLE.com.:80/shop/?a=/../b":    "200 shop /shop/?a=/../b",
		"example.com/%73hop":               "200 shop /%73hop",
		"example.com/shop/queues/%2F/a//b": "200 shop /shop/queues/%2F/a//b",
		"example.com/shop/..a/b..":         "200 shop /shop/..a/b..",
		"example.com/shop/admin/a":         "200 admin /shop/admin/a",
		"example.com/shop/../a":            "400",
		"example.com/a/%2e%2E/shop":        "400",
		"example.com/shop/..%2Fa":          "400",
		"example.com/shop/..%5Ca":          "400",
		"example.com/shop/..;/a":           "400",
		"example.com/shop/./admin":         "400",
		"example.com/shop%2Fadmin":         "400",
		"example.com/shop//admin":          "400",
		"example.com/shop/admin;a":         "400",
		"example.com//shop":                "400",
		"a.pages.test/a/../b":              "200 wild /a/../b",
		"a.b.pages.test":                   "404",
		"pages.test":                       "404",
		"reserved.pages.test":              "404",
		"only.pages.test/shop":             "200 shop",
		"only.pages.test/":                 "200 wild",
	} {
		if got := get(c.nodes[1].public(), "http://"+url); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", url, got, want)
		}
	}
}

// A server that cleans a routed path finds it under the same site.
func FuzzPathRouting(f *testing.F) {
	for _, seed := range []string{"/a/b", "/a/%2e%2e/b", "/a%2Fb/c", "//a", "/a/b;c", "/a/|%2F..", "/a/c%2F%2F/"} {
		f.Add(seed)
	}
	host := virtualHost{
		{Site: service.Site{Path: "/a/b"}, segments: []string{"a", "b"}}, {Site: service.Site{Path: "/a"}, segments: []string{"a"}}, {},
	}
	f.Fuzz(func(t *testing.T, target string) {
		u, err := url.ParseRequestURI(target)
		if err != nil || !strings.HasPrefix(u.Path, "/") {
			return
		}
		s, ambiguous := host.match(u)
		if cleaned := host.longest(strings.Split(path.Clean(u.Path), "/")[1:]); !ambiguous && s != cleaned {
			t.Errorf("%q leads to %q, but cleaned to %q", target, s.Path, cleaned.Path)
		}
	})
}

func TestCertificatesOfTenants(t *testing.T) {
	c, pair := newCluster(t, 1), keyPair("*.example.com")
	shop := c.site("shop", service.Site{Host: "shop.example.com", Certificate: pair.ID})
	shop.Certificates = []service.KeyPair{pair}
	c.site("blog", service.Site{Host: "blog.example.com"})
	c.site("bank", service.Site{Host: "bank.example.com"}).Tenant = "bank"
	c.apply()
	n := c.nodes[0]
	wantPrefix(t, get(n.trusting(pair, ""), "https://shop.example.com"), "200 shop")
	if got := get(n.trusting(pair, ""), "https://bank.example.com"); !strings.Contains(got, "tls:") {
		t.Errorf("another tenant's name got %q", got)
	}
	reused := n.trusting(pair, "shop.example.com")
	wantPrefix(t, get(reused, "https://blog.example.com"), "200 blog")
	wantPrefix(t, get(reused, "https://bank.example.com"), "421")

	shop.Certificates = nil // the coordinator cannot decrypt the key
	c.apply()
	wantPrefix(t, get(n.trusting(pair, ""), "https://shop.example.com"), "200 shop")
}

func TestRedirectAndChallenge(t *testing.T) {
	const token = "LoqXcYV8q5ONbJQxbmR7SCTNo3tiAXDfowyjxAjEuX0"
	for _, trusted := range []bool{false, true} {
		c := newCluster(t, 1, func(s *Settings) {
			if trusted {
				s.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/24")}
				s.TrustedHeaders = []string{"X-Forwarded-Proto", "Forwarded"}
			}
		})
		pair := keyPair("shop.example.com")
		c.site("shop", service.Site{Host: pair.ID, Certificate: pair.ID, Redirect: true, Thumbprint: "thumb"},
			service.Site{Host: "pending.example.com", Redirect: true}).Certificates = []service.KeyPair{pair}
		c.apply()
		n := c.nodes[0]
		client := n.trusting(pair, "")
		for url, want := range map[string]string{
			"http://shop.example.com//a%2Fb?c":                       "https://shop.example.com//a%2Fb?c",
			"http://shop.example.com" + challengePath + "../../a":    "https://shop.example.com" + challengePath + "../../a",
			"http://shop.example.com:8080/":                          "https://shop.example.com/",
			fmt.Sprint("http://shop.example.com:", n.ports.HTTP, ""): fmt.Sprint("https://shop.example.com:", n.ports.HTTPS, "/"),
		} {
			res := must(client.Post(url, "", nil))
			if res.Body.Close(); res.StatusCode != http.StatusPermanentRedirect || res.Header.Get("Location") != want {
				t.Errorf("%s: got %d to %q, want %q", url, res.StatusCode, res.Header.Get("Location"), want)
			}
		}
		wantPrefix(t, get(client, "https://shop.example.com"), "200 shop")
		wantPrefix(t, get(client, "http://shop.example.com"+healthPath), "200 ok")
		wantPrefix(t, get(client, "http://shop.example.com"+challengePath+token), "200 "+token+".thumb")
		wantPrefix(t, get(client, "http://shop.example.com"+challengePath+"%3Cscript%3E"+token), "308")
		wantPrefix(t, get(client, "http://shop.test"+challengePath+token), "200 shop")
		wantPrefix(t, get(client, "http://pending.example.com"), "200 shop")

		https, plain := "308", "200"
		if trusted {
			https, plain = plain, https
		}
		wantPrefix(t, get(client, "http://shop.example.com", "X-Forwarded-Proto", "HTTPS, http"), https)
		wantPrefix(t, get(client, "http://shop.example.com", "Forwarded", `for=192.0.2.1;proto="https"`), https)
		wantPrefix(t, get(client, "http://pending.example.com", "X-Forwarded-Proto", "http"), plain)
	}
}
