package proxy

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

func TestHostNamesAndHealth(t *testing.T) {
	c := newCluster(t, 2)
	wantPrefix(t, get(c.nodes[0].public(), "http://any"+healthPath), "503 ")
	c.nodes[0].run(c.service("api", service.ProtocolHTTP, 8080), "api-1", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Host, " ", r.RequestURI)
	})
	elsewhere := c.service("web", service.ProtocolHTTP, 8080)
	elsewhere.Key.Environment = "prod"
	c.nodes[0].run(elsewhere, "web-1", nil)
	c.apply()
	for _, n := range c.nodes {
		client := n.public()
		wantPrefix(t, get(client, "http://any"+healthPath), "200 ok")
		wantPrefix(t, get(client, "http://API.test.:7080/a%2Fb//c?x=1;y=%zz"), "200 API.test.:7080 /a%2Fb//c?x=1;y=%zz")
		wantPrefix(t, get(client, "http://web.test/"), `404 slipway: no service has the host name "web.test"`)
	}
}

func TestForwardingHeaders(t *testing.T) {
	trust := func(s *Settings) { s.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")} }
	for want, configure := range map[string]func(*Settings){
		"200 127.0.0.1|http|api.test||||":               func(*Settings) {},
		"200 203.0.113.9, 127.0.0.1|https|api.test||||": trust,
	} {
		c := newCluster(t, 2, configure)
		c.nodes[0].run(c.service("api", service.ProtocolHTTP, 8080), "api-1", func(w http.ResponseWriter, r *http.Request) {
			for i, name := range []string{"X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Host", "X-Real-Ip", callerHeader, "Slipway_caller", callHeader} {
				fmt.Fprint(w, strings.Repeat("|", min(i, 1)), r.Header.Get(name))
			}
		})
		c.apply()
		for _, n := range c.nodes {
			got := get(n.public(), "http://api.test/", "X-Forwarded-For", "203.0.113.9", "X-Forwarded-Proto", "https", "X-Real-Ip", "203.0.113.9",
				"X-Forwarded-Host", "forged", callerHeader, "beta/admin", "Slipway_Caller", "beta/admin", callHeader, "beta/other;;;")
			if got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	}
}

func TestTrustedHeaders(t *testing.T) {
	c := newCluster(t, 2, func(s *Settings) {
		s.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
		s.TrustedHeaders = []string{"X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Port"}
	})
	c.nodes[0].run(c.service("api", service.ProtocolHTTP, 8080), "api-1", func(w http.ResponseWriter, r *http.Request) {
		delete(r.Header, "User-Agent")
		delete(r.Header, "Accept-Encoding")
		fmt.Fprint(w, r.Header)
	})
	c.apply()
	for _, n := range c.nodes {
		got := get(n.public(), "http://api.test/", "X-Forwarded-For", "203.0.113.9", "X-Forwarded-Proto", "https", "X-Forwarded-Port", "443",
			"X-Forwarded-Host", "forged", "Forwarded", "host=forged", "X-Real-IP", "forged", "X-Forwarded-Prefix", "/forged",
			"X_Forwarded_For", "forged")
		wantPrefix(t, got,
			"200 map[X-Forwarded-For:[203.0.113.9, 127.0.0.1] X-Forwarded-Host:[api.test] X-Forwarded-Port:[443] X-Forwarded-Proto:[https]]")
	}
}

func TestTLS(t *testing.T) {
	source := httptest.NewTLSServer(nil) // for its certificate, which is valid for example.com
	source.Close()
	cert := source.TLS.Certificates[0]
	c := newCluster(t, 1)
	c.env.Certificate = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]}))
	c.env.Key = string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(cert.PrivateKey))}))
	r, n := c.service("api", service.ProtocolHTTP, 8080), c.nodes[0]
	r.Hosts = []string{"example.com"}
	n.run(r, "api-1", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header.Get("X-Forwarded-Proto")) })
	c.apply()
	for major, http2 := range map[int]bool{1: false, 2: true} {
		client := n.public()
		transport := client.Transport.(*http.Transport)
		transport.TLSClientConfig, transport.ForceAttemptHTTP2 = &tls.Config{RootCAs: x509.NewCertPool()}, http2
		transport.TLSClientConfig.RootCAs.AddCert(source.Certificate())
		res := must(client.Get("https://example.com/"))
		if body := must(io.ReadAll(res.Body)); res.ProtoMajor != major || string(body) != "https" {
			t.Errorf("got %s %q, want HTTP/%d", res.Proto, body, major)
		}
		wantPrefix(t, get(client, "https://127.0.0.1"+healthPath), "200 ok") // no server name
	}

	c.env.Key = "not a key"
	c.apply()
	wantPrefix(t, strings.Join(n.warnings(), "\n"), "cannot use the certificate of environment beta")
	wantPrefix(t, get(n.public(), "http://example.com/"), "200 http")
}

func TestHTTP2StreamsInBothDirections(t *testing.T) {
	c := newCluster(t, 2)
	c.nodes[0].run(c.service("rpc", service.ProtocolHTTP2, 9000), "rpc-1", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, r.Proto, r.Header.Get("Te"))
		w.(http.Flusher).Flush()
		for lines := bufio.NewScanner(r.Body); lines.Scan(); w.(http.Flusher).Flush() {
			fmt.Fprintln(w, lines.Text())
		}
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
	})
	c.apply()
	for _, n := range c.nodes {
		client := n.public()
		client.Transport.(*http.Transport).Protocols = new(http.Protocols)
		client.Transport.(*http.Transport).Protocols.SetUnencryptedHTTP2(true)
		body, input := io.Pipe()
		req := must(http.NewRequest(http.MethodPost, "http://rpc.test/", body))
		req.Header.Set("Te", "trailers")
		res := must(client.Do(req))
		output := bufio.NewReader(res.Body)
		wantPrefix(t, must(output.ReadString('\n')), "HTTP/2.0 trailers")
		for _, line := range []string{"one\n", "two\n"} {
			fmt.Fprint(input, line)
			wantPrefix(t, must(output.ReadString('\n')), line)
		}
		input.Close()
		if rest := must(io.ReadAll(output)); len(rest) > 0 || res.Trailer.Get("Grpc-Status") != "0" {
			t.Errorf("the response ends with %q and trailers %v", rest, res.Trailer)
		}
	}
}

func TestUpgrade(t *testing.T) {
	c := newCluster(t, 2)
	c.nodes[0].run(c.service("chat", service.ProtocolHTTP, 8080), "chat-1", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			fmt.Fprint(w, "not upgraded")
			return
		}
		conn, buffered, _ := w.(http.Hijacker).Hijack()
		defer conn.Close()
		fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", r.Header.Get("Upgrade"))
		_, _ = io.Copy(conn, buffered)
	})
	c.apply()
	for _, n := range c.nodes {
		req := must(http.NewRequest(http.MethodGet, "http://chat.test/", nil))
		req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
		res := must(n.public().Do(req))
		fmt.Fprintln(res.Body.(io.Writer), "frame")
		wantPrefix(t, must(bufio.NewReader(res.Body).ReadString('\n')), "frame")
		res.Body.Close()
		wantPrefix(t, get(n.public(), "http://chat.test/", "Connection", "Upgrade", "Upgrade", "h2c"), "200 not upgraded")
	}
}

func TestPublicTCPPort(t *testing.T) {
	c := newCluster(t, 2)
	r := c.service("db", service.ProtocolTCP, 5432)
	r.PublicPort = service.MinPublicPort
	c.nodes[0].place(r, "db-1", echo(t, "127.0.0.1:0", "db-1"))
	other := must(net.Listen("tcp", c.nodes[1].address(r.PublicPort)))
	c.apply()
	wantPrefix(t, strings.Join(c.nodes[1].warnings(), "\n"), "cannot open the public port of beta/db")
	other.Close()
	eventually(t, "the proxy opens the port", func() bool { return len(c.nodes[1].warnings()) == 0 })
	for _, n := range c.nodes {
		wantPrefix(t, converse(t, must(net.Dial("tcp", n.address(r.PublicPort)))), "db-1")
	}
	r.PublicPort = 0
	c.apply()
	if conn, err := net.Dial("tcp", c.nodes[0].address(service.MinPublicPort)); err == nil {
		conn.Close()
		t.Error("the port stays open after its route is gone")
	}
}
