package certificates

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const day = 24 * time.Hour

var shopKey = service.Key{Environment: "prod", Service: "shop"}

// cluster has the service shop with `tls: auto`, and a CA that issues for 90 days.
type cluster struct {
	t *testing.T
	statetest.Proposer

	mu     sync.Mutex
	orders []time.Time
	refuse error
	hang   bool
	// window is what the CA suggests for a certificate. Without it, the CA has no renewal information.
	window func(*state.KeyPair) (start time.Time, _ error)
}

func newCluster(t *testing.T) *cluster {
	return newClusterWith(t, automatic("shop.test"))
}

func automatic(hosts ...string) service.Config {
	return service.Config{Port: 80, Public: true, Hosts: hosts, TLS: &service.TLS{Auto: true}}
}

func newClusterWith(t *testing.T, config service.Config) *cluster {
	c := &cluster{t: t, Proposer: statetest.Proposer{Store: state.New()}}
	c.do(
		&state.InitCluster{ID: "c", Seed: []byte("seed")}, &state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}},
		&state.PutEnvironment{Environment: service.Environment{Name: "prod"}, Create: true},
		&state.SetACME{ACME: &state.ACME{Directory: "https://ca.test", WeeklyCertificates: 5}},
	)
	c.deploy("shop", config)
	return c
}

// deploy runs a service with the tenant's name.
func (c *cluster) deploy(tenant string, config service.Config) {
	c.t.Helper()
	key := service.Key{Environment: "prod", Service: tenant}
	release := service.Release{
		ID: tenant, Tenant: ci.TenantID(tenant), Image: "i",
		File: service.File{Service: tenant, Default: service.Settings{Config: config}},
	}
	c.do(&state.CreateRelease{Release: release})
	c.do(&state.StartDeployment{ID: tenant, Key: key, Kind: service.KindDeploy, Release: release.ID})
	c.do(&state.ReconcileService{Key: key, Version: c.Store.View().Service(key).Version, Phase: service.PhaseSucceeded})
}

func (c *cluster) do(ops ...state.Op) {
	c.t.Helper()
	for _, op := range ops {
		if _, err := c.Propose(c.t.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
			c.t.Fatalf("%s: %v", op.Name(), err)
		}
	}
}

func (c *cluster) order(ctx context.Context, _ *state.ACME, id state.CertificateID) (*state.KeyPair, time.Duration, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if c.orders = append(c.orders, now); c.hang {
		<-ctx.Done()
	}
	if c.refuse != nil {
		return nil, 0, c.refuse
	}
	return &state.KeyPair{Fingerprint: now.String(), Names: []string{id.Name}, NotBefore: now, NotAfter: now.Add(90 * day)}, 0, nil
}

func (c *cluster) advice(_ context.Context, _ *state.ACME, pair *state.KeyPair) (info acme.RenewalInfo, err error) {
	if c.window == nil {
		return info, acme.ErrUnsupported
	}
	info.SelectedTime, err = c.window(pair)
	info.SuggestedWindow.Start = info.SelectedTime
	info.SuggestedWindow.End = info.SelectedTime.Add(time.Minute)
	info.RetryAfter = new(time.Now().Add(defaultRecheck))
	return info, err
}

// lead runs one term.
func (c *cluster) lead(term time.Duration) {
	ctx, cancel := context.WithTimeout(c.t.Context(), term)
	defer cancel()
	leader := &Leader{Source: c.Store, Proposer: &c.Proposer, Log: slog.New(slog.DiscardHandler), order: c.order, advice: c.advice}
	err := leader.Run(ctx, reconciletest.Monitor())
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) warns(texts ...string) {
	c.t.Helper()
	v := c.Store.View()
	got := strings.Join(Warnings(v, v.Service(shopKey), time.Now()), "\n")
	if len(texts) == 0 && got != "" || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(got, text) }) {
		c.t.Errorf("got the warnings %q, want %q", got, texts)
	}
}

func TestBackoffSurvivesChangesOfLeader(t *testing.T) {
	t.Parallel()
	for _, interrupted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			c.refuse, c.hang = errors.New("no DNS record"), interrupted
			for range 120 {
				c.lead(30 * time.Second)
			}
			// Let's Encrypt allows five failed validations of a name in an hour.
			if len(c.orders) != 5 {
				t.Errorf("got orders at %v", c.orders)
			}
			if !interrupted {
				c.warns("shop.test could not be issued: no DNS record", "next attempt", "slipway certificate retry prod shop.test")
			}
		})
	}
}

func TestAFailedRenewalKeepsTheCertificate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		serving := func() string { return c.Store.View().Route(shopKey).Sites[1].Certificate }
		c.warns("not issued yet")
		c.lead(time.Minute)
		c.warns()
		first := serving()
		<-time.After(60*day - time.Hour)
		c.refuse = errors.New("the CA is down")
		c.lead(day)
		if c.orders[1].Sub(c.orders[0]) != 60*day || first == "" || serving() != first {
			t.Errorf("got orders at %v, and %q instead of %q", c.orders, serving(), first)
		}
		c.warns("could not be renewed: the CA is down")
		<-time.After(20 * day)
		c.warns("expires on")
		c.refuse = nil
		c.lead(time.Minute)
		if c.warns(); serving() == first {
			t.Error("the certificate was not renewed")
		}

		c.do(&state.SetACME{})
		c.warns("will not be renewed")
		<-time.After(91 * day)
		c.lead(time.Minute)
		if left := state.HTTPSOf(c.Store.View()).Certificates("shop"); len(left) > 0 {
			t.Errorf("an expired certificate that is not wanted remains: %+v", left[0])
		}
	})
}

func TestAnExpiringUploadIsAnnouncedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.do(&state.SetACME{}, &state.UploadCertificate{
			ID:   state.CertificateID{Tenant: "shop", Environment: "prod", Name: "shop.test"},
			Pair: state.KeyPair{Fingerprint: "f", Names: []string{"shop.test"}, NotAfter: time.Now().Add(14*day + time.Hour)},
		})
		c.warns()
		c.lead(day)
		if c.warns("expires on", "slipway certificate add"); c.Count("certificate.warn") != 1 {
			t.Errorf("announced %d times", c.Count("certificate.warn"))
		}
	})
}

type plainVault struct{}

func (plainVault) Seal(_ context.Context, _ ci.TenantID, _ string, plaintext []byte) (ci.Sealed, error) {
	return ci.Sealed{Data: plaintext}, nil
}

func (plainVault) Open(_ context.Context, _ ci.TenantID, _ string, s ci.Sealed) ([]byte, error) {
	return s.Data, nil
}

func TestARateLimitOfTheCAIsReported(t *testing.T) {
	t.Parallel()
	ca := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Replay-Nonce", "nonce")
		switch r.URL.Path {
		case "/dir":
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"newNonce": "https://%s/nonce", "newOrder": "https://%[1]s/order"}`, r.Host)
		case "/order":
			w.Header().Set("Content-Type", "application/problem+json")
			w.Header().Set("Retry-After", "7200")
			w.WriteHeader(http.StatusTooManyRequests)
			fmt.Fprint(w, `{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many\n\u001b certificates"}`)
		}
	}))
	defer ca.Close()
	settings := &state.ACME{
		Directory: ca.URL + "/dir", Account: ca.URL + "/1", Key: ci.Sealed{Data: []byte(issue(nil, "account", nil).key)},
		CA: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Certificate().Raw})),
	}
	_, wait, err := (&Leader{Source: state.New(), Vault: plainVault{}}).obtain(t.Context(), settings, state.CertificateID{Tenant: "shop", Name: "shop.test"})
	if wait != 2*time.Hour || fmt.Sprint(err) != "too many certificates (rateLimited)" {
		t.Errorf("got %s, %v", wait, err)
	}
}
