//go:build e2e

package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// balancer is nginx with TLS and the default settings of a proxy, in front of a council.
type balancer struct {
	t                testing.TB
	dir, url, caFile string
	proc             *launch.Process
}

const balancerConfig = `daemon off;
master_process off;
pid nginx.pid;
events {}
http {
  access_log off;
  client_body_temp_path body;
  proxy_temp_path proxy;
  upstream slipway { %[1]s }
  server {
    listen %[2]s ssl;
    ssl_certificate %[3]s;
    ssl_certificate_key %[3]s;
    proxy_bind ` + balancerSource + `;
    proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
    location / { proxy_pass https://slipway; }
  }
}
`

// loopbackCertificate returns a file with a new self-signed certificate and its key.
func loopbackCertificate(t testing.TB) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotAfter: time.Now().AddDate(1, 0, 0), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	template.Subject.CommonName = rand.Text()
	cert, certErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	data := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	data = append(data, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...)
	file := filepath.Join(t.TempDir(), "pair.pem")
	err = errors.Join(certErr, keyErr, os.WriteFile(file, data, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// foundBehindBalancer starts three coordinators whose certificate the balancer's clients do not trust.
func (c *council) foundBehindBalancer() *balancer {
	c.t.Helper()
	address := free(c.t)
	b := &balancer{t: c.t, dir: c.t.TempDir(), url: "https://" + address, caFile: loopbackCertificate(c.t)}
	c.caFile = loopbackCertificate(c.t)
	c.more = fmt.Sprintf("public_url: %s\ntls: { cert_file: %[2]s, key_file: %[2]s }\n", b.url, c.caFile)
	c.more += "trusted_proxies: [" + balancerSource + "]\n"
	c.foundThree()
	var servers strings.Builder
	for _, s := range c.seats {
		fmt.Fprintf(&servers, "server %s; ", strings.TrimPrefix(s.URL, "https://"))
	}
	err := os.WriteFile(filepath.Join(b.dir, "nginx.conf"), fmt.Appendf(nil, balancerConfig, &servers, address, b.caFile), 0o600)
	if err != nil {
		c.t.Fatal(err)
	}
	b.start()
	return b
}

func (b *balancer) start() {
	b.t.Helper()
	cmd := exec.Command(needs.Program(b.t, "nginx"), "-p", b.dir, "-c", "nginx.conf", "-e", "stderr")
	b.proc = startProcess(b.t, cmd, filepath.Join(b.dir, "nginx.log"))
	b.t.Cleanup(b.proc.Kill)
}

// plainClient returns an HTTP client that trusts only the balancer.
func (b *balancer) plainClient(token string) *plainClient {
	b.t.Helper()
	data, err := os.ReadFile(b.caFile)
	if err != nil {
		b.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(data)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: 16}
	b.t.Cleanup(transport.CloseIdleConnections)
	return &plainClient{url: b.url, token: token, http: &http.Client{Transport: transport}}
}

// TestE2EBehindALoadBalancer pauses and kills each coordinator and restarts the balancer, under clients
// that know only the public address and certificate.
//
//test:once
func TestE2EBehindALoadBalancer(t *testing.T) {
	t.Parallel()
	needs.Program(t, "nginx")
	c := newCouncil(t)
	c.raftMultiplier = 3
	b := c.foundBehindBalancer()
	token := c.fleet(c.seats[0]).token
	goClient, err := client.New(client.Config{Servers: []string{b.url}, Token: token, CAFile: b.caFile, Patience: patience})
	if err != nil {
		t.Fatal(err)
	}
	defer goClient.Close()
	testkit.Within(t, patience, "the balancer serves", func() bool {
		_, err := goClient.Info(t.Context())
		return err == nil
	})
	c.checkAuditedAddresses(b, goClient) // while no other client takes the balancer's turns

	history := recordHistory(t, b.plainClient(token))
	defer history.stop()
	history.awaitProgress(t)
	var submitted []string
	submit := func() {
		t.Helper()
		res, err := goClient.Submit(t.Context(), &client.SubmitRequest{WorkflowYaml: "name: go\n" + queuedSteps})
		if err != nil {
			t.Fatalf("the Go client cannot submit: %v", err)
		}
		submitted = append(submitted, res.GetRun().GetId())
	}
	submit()
	streamed := followQueuedRuns(t, goClient, "go")
	cmd := exec.Command(c.bin, "runs", "watch", submitted[0], "--ca-file", b.caFile)
	cmd.Env = c.environ(b.url)
	watch := startProcess(t, cmd, filepath.Join(c.home, "watch.log"))
	t.Cleanup(watch.Kill)

	for _, s := range c.seats {
		for range 5 {
			s.pauseFor(200 * time.Millisecond) // it resumes behind the others
			history.awaitProgress(t)
		}
	}
	_, leader := c.agreed(c.seats, 3, 3)
	leader.pauseFor(4 * time.Second) // it resumes without knowing of its successor
	for _, s := range c.seats {
		s.end(syscall.SIGKILL)
		submit()
		history.awaitProgress(t)
		s.start()
		s.ready()
		c.agreed(c.seats, 3, 3)
	}
	b.proc.Kill()
	b.start()
	submit()
	history.awaitProgress(t)
	history.stop() // on a quiet cluster, no other event pushes the last one through a buffer
	submit()

	testkit.Within(t, patience, "the stream has each run once", func() bool { return slices.Equal(streamed(), submitted) },
		func() any { return streamed() })
	c.readPastFrozenFollower(b, token, submitted[0])
	_, err = goClient.Cancel(t.Context(), submitted[0], "", false)
	if err != nil {
		t.Fatal(err)
	}
	code, err := watch.Wait(patience)
	if code != 3 {
		t.Errorf("the watch exited with %d, %v: %s", code, err, launch.Tail(filepath.Join(c.home, "watch.log"), 1000))
	}
}

// readPastFrozenFollower reads with a new client while the balancer passes requests to a follower that never answers.
func (c *council) readPastFrozenFollower(b *balancer, token, run string) {
	c.t.Helper()
	reader, err := client.New(client.Config{Servers: []string{b.url}, Token: token, CAFile: b.caFile})
	if err != nil {
		c.t.Fatal(err)
	}
	defer reader.Close()
	_, leader := c.agreed(c.seats, 3, 3)
	follower := c.seats[slices.IndexFunc(c.seats, func(s *seat) bool { return s != leader })]
	err = follower.proc.Signal(syscall.SIGSTOP)
	for range c.seats {
		_, readErr := reader.Get(c.t.Context(), run)
		err = errors.Join(err, readErr)
	}
	err = errors.Join(err, follower.proc.Signal(syscall.SIGCONT))
	if err != nil {
		c.t.Fatalf("reading while a follower is frozen: %v", err)
	}
}

func (s *seat) pauseFor(d time.Duration) {
	s.c.t.Helper()
	stopErr := s.proc.Signal(syscall.SIGSTOP)
	<-time.After(d) // the length of the fault, on which no assertion depends
	err := errors.Join(stopErr, s.proc.Signal(syscall.SIGCONT))
	if err != nil {
		s.c.t.Fatal(err)
	}
}

// followQueuedRuns streams events until the test ends. It returns a function that lists a workflow's runs so far.
func followQueuedRuns(t *testing.T, c *client.Client, workflow string) func() []string {
	var mu sync.Mutex
	var runs []string
	var follower sync.WaitGroup
	t.Cleanup(follower.Wait)
	follower.Go(func() {
		err := c.Events(t.Context(), client.EventsOptions{From: "0", Kinds: []string{"run.queued"}}, func(e *client.Event) error {
			mu.Lock()
			defer mu.Unlock()
			if e.GetName() == workflow {
				runs = append(runs, e.GetRun())
			}
			return nil
		})
		if t.Context().Err() == nil {
			t.Errorf("the stream of events ended: %v", err)
		}
	})
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(runs)
	}
}
