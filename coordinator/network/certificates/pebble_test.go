//go:build e2e

package certificates

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// startPebble starts a CA that accepts every challenge, and returns its settings and its log.
func startPebble(t *testing.T) (_ state.ACME, log func() string) {
	t.Helper()
	bin := needs.Cached(t, "pebble-v2.10.3/pebble", ".ci/install/pebble")
	address := must(freeport.Reserve(1))[0]
	server := issue(nil, "ca.test", func(c *x509.Certificate) { c.IPAddresses = []net.IP{{127, 0, 0, 1}} })
	chain := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Raw}))
	config := fmt.Sprintf(`{"pebble": {"listenAddress": %q, "certificate": "cert", "privateKey": "key", "keyAlgorithm": "ecdsa",
		"retryAfter": {"authz": 1, "order": 1},
		"profiles": {"default": {"validityPeriod": 7776000}, "shortlived": {"validityPeriod": 518400}}}}`, address)
	dir := t.TempDir()
	for name, text := range map[string]string{"cert": chain, "key": server.key, "config": config} {
		err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)
		if err != nil {
			t.Fatal(err)
		}
	}
	output := must(os.Create(filepath.Join(dir, "log")))
	defer output.Close()
	cmd := exec.CommandContext(t.Context(), bin, "-config", "config")
	cmd.Dir = dir
	cmd.Stdout = output
	cmd.Env = []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_VA_ALWAYS_VALID=1", "PEBBLE_WFE_NONCEREJECT=0"}
	err := cmd.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context kills it
	settings := state.ACME{Directory: "https://" + address + "/dir", CA: chain, WeeklyCertificates: 5}
	ca := dial(&settings)
	defer ca.close()
	testkit.Eventually(t, "Pebble serves its directory", func() bool {
		_, err := ca.GetDirectory(t.Context())
		return err == nil
	})
	return settings, func() string { return string(must(os.ReadFile(output.Name()))) }
}

func TestE2EProfileAndEarlyRenewalAtPebble(t *testing.T) {
	t.Parallel()
	settings, log := startPebble(t)
	ctx := t.Context()
	register := func(profile string) (*state.ACME, error) {
		settings.Profile = profile
		return Register(ctx, plainVault{}, nil, settings, Registration{AgreeToTerms: true})
	}
	_, err := register("short")
	if !strings.Contains(fmt.Sprint(err), "it offers default, shortlived") {
		t.Errorf("an unknown profile: %v", err)
	}
	account := must(register("shortlived"))
	c := newCluster(t)
	c.do(&state.SetACME{ACME: account})
	id := state.CertificateID{Tenant: "shop", Environment: "prod", Name: "shop.test"}
	leader := &Leader{Source: c.Store, Proposer: &c.Proposer, Vault: plainVault{}, Log: slog.Default(), advice: renewalInfo}
	obtain := func(account *state.ACME) *state.KeyPair {
		pair, _, err := leader.obtain(ctx, account, id)
		if err != nil {
			t.Fatalf("%v\n%s", err, log())
		}
		return pair
	}
	pair := obtain(account)
	if life := pair.NotAfter.Sub(pair.NotBefore).Round(time.Hour); life != 6*day {
		t.Errorf("the certificate lasts %s", life)
	}
	c.do(&state.StartCertificateOrder{ID: id}, &state.FinishCertificateOrder{ID: id, Directory: account.Directory, Pair: pair})
	renewsIn := func() time.Duration {
		h := state.HTTPSOf(c.Store.View())
		leader.ask(ctx, h, h.Certificate(id))
		at, _ := state.HTTPSOf(c.Store.View()).NextOrder(id, time.Now())
		return time.Until(at)
	}
	if wait := renewsIn(); wait < 2*day {
		t.Errorf("a good certificate is renewed in %s", wait)
	}

	ca := dial(account)
	defer ca.close()
	key := must(accountKey(ctx, plainVault{}, account))
	err = ca.RevokeCertificate(ctx, acme.Account{Location: account.Account, PrivateKey: key}, must(leafOf(pair)), key, 0)
	if err != nil {
		t.Fatal(err)
	}
	if wait := renewsIn(); wait > time.Hour {
		t.Errorf("a revoked certificate is renewed in %s", wait)
	}

	// Pebble refuses a replacement by another account, like Let's Encrypt.
	obtain(must(register("")))
	const replacement = "is a replacement of"
	if strings.Contains(log(), replacement) {
		t.Errorf("another account has replaced the certificate:\n%s", log())
	}
	obtain(account)
	if !strings.Contains(log(), replacement) {
		t.Errorf("the renewal does not name the old certificate:\n%s", log())
	}
}
