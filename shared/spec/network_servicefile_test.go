package spec

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

func TestPeersAndCallersNameTheirTenant(t *testing.T) {
	t.Parallel()
	const text = "{service: api, deploy: {}, peers: [bank/ledger@prod, db], allow: [web/front, web/cron@jobs]}"
	file, problems := ParseService([]byte(text), Options{})
	if file == nil {
		t.Fatal(problems)
	}
	want := []service.Peer{
		{Tenant: "bank", Name: "ledger", Environment: "prod"},
		{Name: "db"},
		{Tenant: "web", Name: "front"},
		{Tenant: "web", Name: "cron", Environment: "jobs"},
	}
	if got := file.Default.Config.Related(); !slices.Equal(got, want) {
		t.Errorf("got %+v", got)
	}
	for text, want := range map[string]string{
		"allow: [/front]":     "is not a tenant name",
		"allow: [Web/front]":  "is not a tenant name",
		"allow: [web/a/b]":    "a/b",
		"peers: [a@prod/web]": "is not a tenant name",
		"peers: [{name: web/a, url: 'https://example.com'}]": "a url or a tenant",
	} {
		file, problems := ParseService([]byte("{service: api, deploy: {}, "+text+"}"), Options{})
		if file != nil || !strings.Contains(problems.Errors().Error(), want) {
			t.Errorf("%s: got %v, want %q", text, problems, want)
		}
	}
}
