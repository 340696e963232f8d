package hostnet

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

// setVariables gives a test exactly these network variables, and undoes Apply afterwards.
func setVariables(t *testing.T, pairs ...string) {
	for name := range (Network{Proxy: "p", CAFile: "c"}).HostVariables() {
		t.Setenv(name, "")
	}
	for name, value := range ParseEnviron(append([]string{currentVariable, "ALL_PROXY", "all_proxy"}, pairs...)) {
		t.Setenv(name, value)
	}
}

func TestDetect(t *testing.T) {
	for _, c := range []struct{ name, variables, bucket, proxy, noProxy string }{
		{name: "nothing", variables: "NO_PROXY=a"},
		{name: "no scheme or port", variables: "https_proxy=p", proxy: "http://p:80"},
		{name: "special characters", variables: "HTTP_PROXY=http://u:a@b@p:1/", proxy: "http://u:a%40b@p:1"},
		{name: "both lists", variables: "ALL_PROXY=p:1 NO_PROXY=*.a,b no_proxy=b,c", proxy: "http://p:1", noProxy: ".a,b,c"},
		{name: "direct bucket", variables: "HTTPS_PROXY=p:1", bucket: "http://s3:9000", proxy: "http://p:1", noProxy: "s3"},
		{name: "proxied bucket", variables: "HTTPS_PROXY=p:1", bucket: "https://s3", proxy: "http://p:1"},
		{name: "system's roots", variables: "SSL_CERT_FILE=" + SystemBundles[0]},
	} {
		t.Run(c.name, func(t *testing.T) {
			setVariables(t, strings.Fields(c.variables)...)
			d, err := Detect(Settings{}, c.bucket)
			if err != nil || d.Proxy != c.proxy || d.NoProxy.String() != c.noProxy || d.CA != nil {
				t.Errorf("got %+v, %v", d, err)
			}
			if d.Differs(Settings{Proxy: d.Proxy, NoProxy: d.NoProxy}) {
				t.Error("it differs from what an installer saves")
			}
		})
	}
}

func TestCheckRefusesWithoutShowingThePassword(t *testing.T) {
	for name, s := range map[string]Settings{
		"slash in the password": {Proxy: "http://u:1/hunter@p:1"},
		"stray percent sign":    {Proxy: "http://u:hunter%@p:1"},
		"other scheme":          {Proxy: "ftp://u:hunter@p"},
		"missing CA":            {CAFile: "/nonexistent"},
		"empty CA":              {CAFile: os.DevNull},
	} {
		err := s.Check()
		if err == nil || strings.Contains(err.Error(), "hunter") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestApplyKeepsRootsAndDropsKeys(t *testing.T) {
	setVariables(t)
	server := httptest.NewTLSServer(nil)
	server.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	key := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte("key")})
	dir := t.TempDir()
	s := Settings{CAFile: filepath.Join(dir, "ca.pem")}
	err := errors.Join(os.WriteFile(s.CAFile, append(key, ca...), 0o600), Apply(s, dir))
	if err != nil {
		t.Fatal(err)
	}
	bundle, _ := os.ReadFile(os.Getenv("GIT_SSL_CAINFO"))
	if !bytes.Equal(bundle, append(SystemRoots(), ca...)) {
		t.Error("git's bundle is not the system's roots and the CA")
	}
	first := Current().Revision()
	err = Apply(s, dir) // as after an upgrade, which keeps the environment
	if err != nil || first == "" || Current().Revision() != first {
		t.Errorf("the revision %q became %q: %v", first, Current().Revision(), err)
	}
}

func TestOwnVariablesWin(t *testing.T) {
	n := Network{Proxy: "http://p:1", NoProxy: Hosts{"a"}}
	got := strings.Join(n.WithProxy([]string{"HTTPS_PROXY=", "no_proxy=b"}, "db"), " ")
	if got != "HTTPS_PROXY= HTTP_PROXY=http://p:1 NODE_USE_ENV_PROXY=1 NO_PROXY=a,b,db http_proxy=http://p:1 no_proxy=a,b,db" {
		t.Error(got)
	}
}

func TestGuarded(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) }))
	defer proxy.Close()
	direct := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("direct") }}
	check := func(addr netip.Addr) error {
		if addr.Unmap().String() == "192.0.2.2" {
			return errors.New("refused")
		}
		return nil
	}
	client := http.Client{Transport: Network{Proxy: proxy.URL, NoProxy: Hosts{"192.0.2.3"}}.Guarded(direct, check)}
	for _, c := range []struct{ name, url, want string }{
		{"permitted", "https://192.0.2.1", "teapot"},
		{"plain HTTP", "http://192.0.2.1", "direct"},
		{"refused", "https://192.0.2.2", "direct"},
		{"exception", "https://192.0.2.3", "direct"},
		{"the proxy itself", proxy.URL, "direct"},
	} {
		_, err := client.Get(c.url)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.name, err, c.want)
		}
	}
}

func TestAllowsProxy(t *testing.T) {
	for _, c := range []struct {
		name string
		rule service.EgressRule
		want bool
	}{
		{"address and port", service.Destination("tcp", "192.0.2.1", 3128), true},
		{"all ports", service.EgressRule{Network: "192.0.2.1/32"}, false},
		{"network", service.EgressRule{Network: "192.0.2.0/24", Protocol: "tcp", From: 3128, To: 3128}, false},
	} {
		got := AllowsProxy(&service.Egress{Rules: []service.EgressRule{c.rule}}, netip.MustParseAddrPort("192.0.2.1:3128"))
		if got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
}

func TestHint(t *testing.T) {
	for text, want := range map[string]string{
		"server certificate verification failed. CAfile: none": "network.ca_file",
		"CONNECT tunnel failed, response 407":                  "network.proxy",
	} {
		if !strings.Contains(Hint(text), want) {
			t.Errorf("%s: %q", text, Hint(text))
		}
	}
	if Hint("repository not found") != "" {
		t.Error("the hint blames the network for a missing repository")
	}
}
