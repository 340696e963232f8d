//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// httpsFleet has the environment prod on two hosts.
type httpsFleet struct {
	*fleet
	ca            *pebble
	hosts         []proxyPorts // the fleet's own, then the one that the CA calls
	member, admin string       // tokens of the default tenant
	rival         string       // token of another tenant
}

type proxyPorts struct {
	Agent     string
	HTTPPort  int `json:"http_port"`
	HTTPSPort int `json:"https_port"`
}

func (f *httpsFleet) expect(t *testing.T, r result, ok bool, texts ...string) {
	t.Helper()
	for _, text := range append(texts, "") {
		if (r.code == 0) != ok || !strings.Contains(r.stdout+r.stderr, text) {
			t.Fatalf("want success %t and %q: %v", ok, text, r)
		}
	}
}

// deploy deploys a service that answers / and /api/ with its name.
func (f *httpsFleet) deploy(t *testing.T, token, name, more string) result {
	t.Helper()
	const copyPage = "    mkdir -p /www/api && cp /www/index.html /www/api\n"
	text := "service: " + name + "\n" + strings.Replace(pageServer, "    exec", copyPage+"    exec", 1)
	if err := os.MkdirAll(f.path(".slipway"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(f.path(".slipway/service.yaml"), []byte(text+"  env: { PAGE: "+name+" }\n"+more), 0o644); err != nil {
		t.Fatal(err)
	}
	image := busybox
	if token == f.rival { // a restricted tenant would pull it
		image = f.apiHost() + "/rival/app@sha256:" + strings.Repeat("0", 64)
	}
	return f.with(token, "deploy", "prod", "--image", image, "--wait")
}

func answers(client *http.Client, url, want string) func() bool {
	return func() bool {
		_, body, err := getText(client, url)
		return err == nil && body == want
	}
}

// TestE2EHTTPS follows docs/delivery/https.md with a real CA.
func TestE2EHTTPS(t *testing.T) {
	t.Parallel()
	f := &httpsFleet{fleet: startPageFleet(t)}
	second := f.dockerHost("second")
	f.must("env", "create", "prod", "--tier", "production")
	f.must("tenant", "create", "rival", "--grant", "host_access")
	f.rival = f.newToken("--user", "rival", "--tenant", "rival").Secret
	f.member = f.newToken("--user", "dev", "--tenant", "default").Secret
	f.admin = f.newToken("--user", "lead", "--tenant", "default", "--role", "admin").Secret
	f.eventually("both proxies run", func() bool {
		var shown struct{ Environment struct{ Hosts []proxyPorts } }
		f.must("env", "show", "prod", "-o", "json").decode(t, &shown)
		if f.hosts = shown.Environment.Hosts; f.hosts[0].Agent == second.name {
			f.hosts[0], f.hosts[1] = f.hosts[1], f.hosts[0]
		}
		return f.hosts[0].HTTPPort != 0 && f.hosts[1].HTTPPort != 0
	})
	f.ca = startPebble(t, f.hosts[1].HTTPPort, 0, 9*time.Second)
	f.ca.unknown.Store("late.shop.test", true)

	const hosts = "  hosts: [shop.test, late.shop.test, \"*.pages.shop.test\"]\n  tls: auto\n"
	f.expect(t, f.deploy(t, f.member, "web", hosts), true, "slipway acme set", "DNS challenge")
	f.expect(t, f.with(f.admin, f.ca.account()...), false)
	f.expect(t, f.do(f.ca.account()[:8]...), false, "--agree-to-terms")
	f.expect(t, f.do(f.ca.account()[:9]...), false, "external account binding")
	f.must(f.ca.account()...)
	f.expect(t, f.do("acme", "set", "--email", "oncall@example.com"), true, "oncall@example.com")

	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{{"issuance", f.issuance}, {"failure", f.failure}, {"renewal", f.renewal}, {"paths", f.paths}, {"upload", f.upload}} {
		if !t.Run(step.name, step.run) {
			return
		}
	}

	f.expect(t, f.do("audit", "ls"), true, "acme.set", "certificate.issue", "certificate.upload")
	if log, _ := os.ReadFile(f.ca.log); strings.Contains(string(log), "prod.localhost") {
		t.Error("a name below localhost has reached the CA")
	}
	f.kill()
	if !answers(loopbackClient(f.hosts[1].HTTPSPort, f.ca.roots), "https://shop.test/.slipway/health", "ok")() {
		t.Error("the certificate does not serve without a coordinator")
	}
}

func (f *httpsFleet) issuance(t *testing.T) {
	for _, h := range f.hosts {
		poll(t, h.Agent+" serves HTTPS", answers(loopbackClient(h.HTTPSPort, f.ca.roots), "https://shop.test/", "web"))
		plain := loopbackClient(h.HTTPPort, nil)
		res, _, err := getText(plain, fmt.Sprintf("http://shop.test:%d/a%%2Fb?c=d", h.HTTPPort))
		if want := fmt.Sprintf("https://shop.test:%d/a%%2Fb?c=d", h.HTTPSPort); err != nil || res.Header.Get("Location") != want {
			t.Fatalf("got %v, %v, want a redirect to %s", res, err, want)
		}
		for _, name := range []string{"late.shop.test", "any.pages.shop.test", "web.prod.localhost"} {
			if !answers(plain, "http://"+name, "web")() {
				t.Errorf("%s has no certificate, and does not serve HTTP", name)
			}
		}
	}
	f.expect(t, f.with(f.member, "service", "show", "prod", "--service", "web"), true, "https://shop.test", "redirected")
}

func (f *httpsFleet) failure(t *testing.T) {
	poll(t, "the order fails", func() bool {
		return strings.Contains(f.with(f.member, "certificate", "ls").stdout, "late.shop.test: ")
	})
	f.expect(t, f.with(f.member, "service", "show", "prod", "--service", "web"), true,
		"the certificate for late.shop.test could not be issued", "resolve", "A and AAAA records", "the next attempt is at")
	f.ca.unknown.Clear()
	f.expect(t, f.with(f.member, "certificate", "retry", "prod", "late.shop.test"), true)
	poll(t, "the retry succeeds", answers(loopbackClient(f.hosts[0].HTTPSPort, f.ca.roots), "https://late.shop.test/", "web"))
}

// renewal keeps both hosts under load until each has served two certificates.
func (f *httpsFleet) renewal(t *testing.T) {
	f.expect(t, f.do("secret", "rotate-key", "--yes"), true) // the renewal needs the account's key
	var renewed, requests atomic.Int32
	var wg sync.WaitGroup
	stop := make(chan struct{})
	defer func() { close(stop); wg.Wait(); t.Logf("%d requests", requests.Load()) }()
	for _, h := range f.hosts {
		wg.Go(func() {
			client, serials := loopbackClient(h.HTTPSPort, f.ca.roots), map[string]bool{}
			for {
				res, body, err := getText(client, "https://shop.test/")
				if requests.Add(1); err != nil || body != "web" {
					t.Errorf("a request to %s failed: %q, %v", h.Agent, body, err)
					return
				}
				if serial := res.TLS.PeerCertificates[0].SerialNumber.String(); !serials[serial] {
					if serials[serial] = true; len(serials) == 2 {
						renewed.Add(1)
					}
				}
				select {
				case <-stop:
					return
				case <-time.After(5 * time.Millisecond):
				}
			}
		})
	}
	poll(t, "both hosts serve a renewed certificate", func() bool { return renewed.Load() == 2 || t.Failed() })
}

func (f *httpsFleet) paths(t *testing.T) {
	f.expect(t, f.deploy(t, f.rival, "other", "  hosts: [shop.test/login]\n"), false, "one tenant")
	f.expect(t, f.deploy(t, f.rival, "other", "  hosts: [my.pages.shop.test]\n"), false, "wildcard")
	f.expect(t, f.deploy(t, f.member, "api", "  hosts: [shop.test/api]\n  tls: auto\n"), true)
	for _, h := range f.hosts {
		client := loopbackClient(h.HTTPSPort, f.ca.roots)
		poll(t, "the path leads to its service", answers(client, "https://shop.test/api/", "api"))
		poll(t, "the rest leads to the other", answers(client, "https://shop.test/", "web"))
		if res, _, err := getText(client, "https://shop.test/api/%2e%2e/"); err != nil || res.StatusCode != http.StatusBadRequest {
			t.Errorf("a dot segment got %v, %v", res, err)
		}
	}
}

func (f *httpsFleet) upload(t *testing.T) {
	cert, key := selfSigned(t, "*.pages.shop.test")
	foreign, foreignKey := selfSigned(t, "bank.test")
	f.expect(t, f.with(f.member, "certificate", "add", "prod", "--cert", cert, "--key", key), false, "admin")
	f.expect(t, f.with(f.admin, "certificate", "add", "prod", "--cert", cert, "--key", foreignKey), false, "does not match")
	f.expect(t, f.with(f.admin, "certificate", "add", "prod", "--cert", foreign, "--key", foreignKey), false, "covers none")
	f.expect(t, f.with(f.admin, "certificate", "add", "prod", "--cert", cert, "--key", key), true, "self-signed", "serves web")
	uploaded := answers(loopbackClient(f.hosts[1].HTTPSPort, poolOf(t, cert)), "https://any.pages.shop.test/", "web")
	poll(t, "the upload serves", uploaded)
	f.expect(t, f.with(f.admin, "certificate", "rm", "prod", "*.pages.shop.test", "--yes"), true)
	poll(t, "the upload is gone", func() bool { return !uploaded() })
}

// TestE2EHTTPSOfCoordinators has a follower answer the challenge of the leader's order.
func TestE2EHTTPSOfCoordinators(t *testing.T) {
	t.Parallel()
	needs.Cached(t, "pebble-v2.10.3/pebble", ".ci/install/pebble")
	c := newCouncil(t)
	cert, key := selfSigned(t, "localhost")
	c.more = fmt.Sprintf("tls: { cert_file: %s, key_file: %s }\n", cert, key)
	seats, ports := []*seat{c.add("a", 3), c.add("b", 3), c.add("c", 3)}, map[*seat]int{}
	for _, s := range seats {
		s.ready()
		u, err := url.Parse(s.URL)
		if err != nil {
			t.Fatal(err)
		}
		ports[s], _ = strconv.Atoi(u.Port())
	}
	var leader *seat
	c.eventually("a leader is known", func() bool {
		out, _ := c.slipway(seats[0].URL, "cluster", "status", "--ca-file", cert, "-o", "json")
		for _, s := range seats {
			if strings.Contains(strings.ReplaceAll(out, " ", ""), `"leader":"`+s.Node) {
				leader = s
			}
		}
		return leader != nil
	})
	followers := without(seats, leader)
	ca := startPebble(t, 0, ports[followers[0]], time.Hour)
	c.must(followers[1].URL, append(ca.account(), "--coordinator-name", "ci.example.test", "--ca-file", cert)...)
	serials := map[string]bool{}
	for _, s := range seats {
		c.eventually(s.Node+" serves the certificate", func() bool {
			res, _, err := getText(loopbackClient(ports[s], ca.roots), "https://ci.example.test/healthz")
			if err == nil {
				serials[res.TLS.PeerCertificates[0].SerialNumber.String()] = true
			}
			return err == nil
		})
	}
	if out := c.must(leader.URL, "acme", "show", "--ca-file", cert); len(serials) != 1 || !strings.Contains(out, "valid") {
		t.Errorf("the coordinators serve %d certificates:\n%s", len(serials), out)
	}
	leader.end(syscall.SIGKILL)
	followers[1].end(syscall.SIGKILL)
	if _, _, err := getText(loopbackClient(ports[followers[0]], ca.roots), "https://ci.example.test/healthz"); err != nil {
		t.Errorf("without a quorum: %v", err)
	}
}
