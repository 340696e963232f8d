package service

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestAllows(t *testing.T) {
	t.Parallel()
	ledger := &Route{Key: ParseKey("beta/ledger"), Tenant: "bank", Allow: []string{"shop", "reports@analytics"}}
	for _, tt := range []struct {
		caller    string
		tenant    ci.TenantID
		peersFrom string
		want      bool
	}{
		{"beta/ledger", "bank", "", true},
		{"beta/teller", "bank", "", true},
		{"prod/teller", "bank", "", false},
		{"prod/ledger", "bank", "", false},
		{"beta/shop", "shop", "", true},
		{"prod/shop", "shop", "", false},
		{"beta/cart", "shop", "", false},
		{"analytics/reports", "data", "", true},
		{"beta/reports", "data", "", false},
		{"preview/teller/pr-1", "bank", "beta", true},
		{"preview/teller/pr-1", "bank", "alpha", false},
		{"preview/shop/pr-1", "shop", "beta", true},
		{"preview/cart/pr-1", "shop", "beta", false},
		{"preview/reports/pr-1", "data", "analytics", false},
	} {
		if got := ledger.Allows(&Route{Key: ParseKey(tt.caller), Tenant: tt.tenant, PeersFrom: tt.peersFrom}); got != tt.want {
			t.Errorf("%+v: got %t", tt, got)
		}
	}
}

func TestResolve(t *testing.T) {
	t.Parallel()
	peers := []Peer{{Name: "db"}, {Name: "auth", Environment: "shared"}, {Name: "old", URL: "https://example.com"}}
	api := &Route{Key: ParseKey("beta/api"), Peers: peers}
	sandbox := &Route{Key: ParseKey("preview/api/pr-1"), Peers: peers, PeersFrom: "beta"}
	for _, tt := range []struct {
		from           *Route
		name, key, url string
		stable, ok     bool
	}{
		{api, "api", "beta/api", "", false, true},
		{api, "db", "beta/db", "", false, true},
		{api, "auth", "shared/auth", "", false, true},
		{api, "old", "", "https://example.com", false, true},
		{api, "other", "", "", false, false},
		{sandbox, "api", "preview/api/pr-1", "", false, true},
		{sandbox, "db", "beta/db", "", true, true},
		{sandbox, "auth", "shared/auth", "", true, true},
	} {
		if key, url, stable, ok := tt.from.Resolve(tt.name); key != ParseKey(tt.key) || url != tt.url || stable != tt.stable || ok != tt.ok {
			t.Errorf("%s calls %s: got %s %q, stable %t, known %t", tt.from.Key, tt.name, key, url, stable, ok)
		}
	}
}

func TestParseCaller(t *testing.T) {
	t.Parallel()
	for entry, want := range map[string]Peer{
		"api":           {Name: "api"},
		"api@beta":      {Name: "api", Environment: "beta"},
		"shop/api":      {Name: "api", Tenant: "shop"},
		"shop/api@beta": {Name: "api", Tenant: "shop", Environment: "beta"},
	} {
		if got := ParseCaller(entry); got != want || got.Qualified() != entry {
			t.Errorf("%s: got %+v, written %s", entry, got, got.Qualified())
		}
	}
}
