package coordinator

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// newSecret returns the secret of a new cluster.
func newSecret(t *testing.T) *pki.Secret {
	t.Helper()
	s, err := pki.CreateSecret(filepath.Join(t.TempDir(), "cluster.secret"))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// On a non-loopback address, the API serves TLS with a certificate from the cluster's CA.
func TestAPIOnAllAddressesSpeaksTLS(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	secret := newSecret(t)
	ready := make(chan Info, 1)
	cfg := Config{
		Dir: filepath.Join(t.TempDir(), "c"), Listen: "0.0.0.0:0", NodeListen: "127.0.0.1:0", GossipBind: "127.0.0.1:0",
		BootstrapExpect: 1, Authority: secret.Authority, GossipKey: secret.GossipKey,
		Bucket: s3devtest.Start(t), Log: slog.New(slog.DiscardHandler), Ready: func(i Info) { ready <- i },
	}
	tasks, ended := lifecycle.NewTasks(context.Background()), make(chan error, 1)
	tasks.Go("coordinator", func(ctx context.Context) { ended <- Run(ctx, cfg) })
	t.Cleanup(func() { _ = tasks.Stop() })
	var info Info
	select {
	case info = <-ready:
	case err := <-ended:
		t.Fatal(err)
	case <-time.After(testTimeout):
		t.Fatal("not ready")
	}
	pem, err := os.ReadFile(filepath.Join(cfg.Dir, "ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	tr := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	defer tr.CloseIdleConnections()
	_, port, _ := net.SplitHostPort(info.Listen)
	res, err := (&http.Client{Transport: tr}).Get("https://localhost:" + port + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode != http.StatusOK || res.ProtoMajor != 2 {
		t.Errorf("answered %s over %s", res.Status, res.Proto)
	}
	if res, err := http.Get("http://localhost:" + port + "/healthz"); err == nil {
		_ = res.Body.Close()
		if res.StatusCode == http.StatusOK {
			t.Error("it speaks plain HTTP too")
		}
	}
}
