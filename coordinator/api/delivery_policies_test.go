package api

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestPolicyOwnership(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "mine"}})
	b.as("boss", ci.RoleAdmin, "")
	b.as("mia", ci.RoleAdmin, "mine")
	b.as("max", ci.RoleMember, "mine")
	const floor = `"text":"policy: floor\nreview: {approvals: 2}"`
	const misspelled = `"text":"policy: p\napplies: {tenant: mien}\nreview: {}","dry_run":true`
	const foreign = `"text":"policy: p\napplies: {tenant: [mine, shop]}\nreview: {}","dry_run":true`
	for _, step := range []struct {
		user, method, body string
		code               int
		has, lacks         string
	}{
		{"boss", "ApplyPolicy", floor + `,"dry_run":true`, http.StatusOK, "floor", "applied"},
		{"boss", "GetPolicy", `"name":"floor"`, http.StatusNotFound, "", ""},
		{"boss", "ApplyPolicy", floor, http.StatusOK, "changed", "tenant"},
		{"boss", "ApplyPolicy", floor, http.StatusOK, "floor", "changed"},
		{"boss", "ApplyPolicy", `"text":"policy: hidden\napplies: {tenant: shop}\nreview: {}"`, http.StatusOK, "", ""},
		{"boss", "ApplyPolicy", `"text":"policy: floor\nreveiw: {}"`, http.StatusBadRequest, "policy.yaml:2:1", ""},

		{"boss", "ApplyPolicy", misspelled, http.StatusOK, "did you mean mine?", ""},
		{"mia", "ApplyPolicy", foreign, http.StatusOK, "no tenant matches shop", ""},
		{"max", "ApplyPolicy", floor, http.StatusForbidden, "", ""},
		{"max", "ListPolicies", "", http.StatusOK, "floor", "hidden"},
		{"max", "GetPolicy", `"name":"hidden"`, http.StatusNotFound, "", ""},
		{"max", "GetPolicy", `"name":"hidden","cluster":true`, http.StatusNotFound, "", ""},
		{"mia", "ApplyPolicy", floor + `,"cluster":true`, http.StatusForbidden, "", ""},
		{"mia", "RemovePolicy", `"name":"floor"`, http.StatusForbidden, "cluster policy", ""},
		{"mia", "RemovePolicy", `"name":"floor","cluster":true`, http.StatusForbidden, "", ""},
		{"mia", "ApplyPolicy", `"text":"policy: p\napplies: {tenant: shop}\nreview: {}"`, http.StatusBadRequest, "only that tenant", ""},

		// A tenant's policy of the same name stands beside the cluster's.
		{"mia", "ApplyPolicy", `"text":"policy: floor\nreview: {approvals: 0}"`, http.StatusOK, "mine", ""},
		{"mia", "GetPolicy", `"name":"floor"`, http.StatusOK, "approvals: 0", ""},
		{"mia", "ListPolicies", "", http.StatusOK, "approvals: 2", ""},
		{"mia", "RemovePolicy", `"name":"floor"`, http.StatusOK, "", ""},
		{"mia", "GetPolicy", `"name":"floor"`, http.StatusOK, "approvals: 2", ""},

		{"boss", "RemovePolicy", `"name":"floor"`, http.StatusOK, "", ""},
		{"boss", "ListPolicies", "", http.StatusOK, "hidden", "floor"},
		{"boss", "GetPolicy", `"name":"floor","version":1`, http.StatusOK, "approvals: 2", ""},
	} {
		code, got := b.post("/slipway.v1.PolicyService/"+step.method, "secret-"+step.user, "{"+step.body+"}")
		if code != step.code || !strings.Contains(got, step.has) || step.lacks != "" && strings.Contains(got, step.lacks) {
			t.Errorf("%s by %s with {%s}: %d %s", step.method, step.user, step.body, code, got)
		}
	}
}
