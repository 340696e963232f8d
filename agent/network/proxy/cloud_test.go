package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/service"
)

const credentialsURL = "http://" + service.CredentialsAddress + service.CredentialsPath

func TestCredentialsEndpoint(t *testing.T) {
	if !isolated(t) {
		return
	}
	var tbl table.Table
	containers := map[string]namespace{}
	for i, name := range []string{"api", "billing", "plain"} {
		gateway := netip.AddrFrom4([4]byte{10, 1, byte(i), 1})
		network := table.Network{Key: key(name), Subnet: netip.PrefixFrom(gateway, 24).Masked(), Gateway: gateway}
		containers[name] = newNamespace(t, table.BridgeName(network.Subnet), gateway.String(), gateway.Next().String())
		tbl.Networks, tbl.Routing.Routes = append(tbl.Networks, network), append(tbl.Routing.Routes, service.Route{Key: network.Key})
	}
	tbl.Routing.Routes[0].CloudAccess, tbl.Routing.Routes[1].CloudAccess = "first", "first"
	store := echo(t, "127.0.0.1:0", "store")

	var mu sync.Mutex
	access, life := "first", time.Hour
	cfg := testConfig(t)
	cfg.RunAsRoot = RunScript
	cfg.CloudCredentials = func(_ context.Context, k service.Key) (*service.CloudCredentials, error) {
		mu.Lock()
		defer mu.Unlock()
		return &service.CloudCredentials{
			Access: access, AccessKeyID: k.Service + " " + access, SecretAccessKey: "secret", SessionToken: fmt.Sprint(time.Now().UnixNano()),
			Expiration: time.Now().Add(life), LocalStore: store.String(),
		}, nil
	}
	c, stopAgent := runClient(t, cfg)
	apply := func() {
		if err := c.Apply(t.Context(), tbl); err != nil {
			t.Fatal(err)
		}
	}
	// retrieve uses the AWS SDK's own client.
	retrieve := func(name string) (id, token string) {
		client := clientFor(t, func(address string) (net.Conn, error) { return containers[name].dial(address, time.Minute) })
		got, err := endpointcreds.New(credentialsURL, func(o *endpointcreds.Options) { o.HTTPClient = client }).Retrieve(t.Context())
		if err != nil {
			return err.Error(), ""
		}
		if !got.CanExpire || got.SecretAccessKey != "secret" {
			t.Errorf("got %+v", got)
		}
		return got.AccessKeyID, got.SessionToken
	}
	want := func(name, text string) {
		t.Helper()
		if id, _ := retrieve(name); !strings.Contains(id, text) {
			t.Errorf("%s gets %q, want %q", name, id, text)
		}
	}
	apply()
	want("api", "api first")
	want("billing", "billing first")
	want("plain", "beta/plain has no resources")
	for name, greeting := range map[string]string{"api": "store", "plain": ""} {
		if got := converse(t, must(containers[name].dial(storeAddress.String(), time.Minute))); got != greeting {
			t.Errorf("the store answers %s with %q", name, got)
		}
	}
	stopAgent()
	want("api", "api first")

	c, _ = runClient(t, cfg)
	mu.Lock()
	access, life = "second", 2*time.Second
	mu.Unlock()
	tbl.Routing.Routes[0].CloudAccess, tbl.Routing.Routes[1].CloudAccess = "second", ""
	apply()
	want("api", "api second")
	want("billing", "beta/billing has no resources")
	_, before := retrieve("api")
	eventually(t, "the credentials are renewed", func() bool { _, now := retrieve("api"); return now != before && now != "" })
	if stored := string(must(os.ReadFile(filepath.Join(c.dir, cloudFile)))); strings.Contains(stored, "billing") {
		t.Errorf("credentials that are no longer needed stay on disk: %s", stored)
	}
}

func TestStaleCredentialsAreNotServed(t *testing.T) {
	c := newCluster(t, 1)
	n, r := c.nodes[0], c.service("api", service.ProtocolHTTP, 8080)
	n.hold, r.CloudAccess = time.Millisecond, "current"
	c.apply()
	for _, stale := range []service.CloudCredentials{{Access: "current", Expiration: time.Now()}, {Access: "old", Expiration: time.Now().Add(time.Hour)}} {
		entries := map[string]cloudEntry{r.Key.String(): {Credentials: &stale, Problem: "STS is down"}}
		if err := errors.Join(atomicfile.WriteJSON(filepath.Join(n.dir, cloudFile), entries, 0o600), n.reloadCredentials()); err != nil {
			t.Fatal(err)
		}
		wantPrefix(t, get(n.from("api"), credentialsURL), `503 {"code":"CredentialsUnavailable","message":"beta/api has no valid cloud credentials: STS is down"}`)
	}
}
