package api

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestDependentsHideOtherTenants(t *testing.T) {
	t.Parallel()
	list := []pipeline.Dependent{
		{Key: service.ParseKey("test/orders"), Tenant: "shop", Of: "acme/orders#1", On: "acme/api#7"},
		{Key: service.ParseKey("test/orders"), Tenant: "shop", Of: "acme/orders#2", On: "acme/api#8"},
		{Key: service.ParseKey("test/payroll"), Tenant: "hr", Of: "hr/payroll#3", On: "acme/api#7"},
		{Key: service.ParseKey("test/hiring"), Tenant: "hr", Of: "hr/hiring#4", On: "acme/api#7", Unknown: true},
	}
	got := describeDependents(state.New().View(), testAPI, list, func(tenant ci.TenantID) bool { return tenant == "shop" })
	want := []string{
		"service orders depends on acme/api#7 (for acme/orders#1), acme/api#8 (for acme/orders#2), which this release of api lacks",
		"a service of another tenant depends on acme/api#7, which this release of api lacks",
		"a service of another tenant may depend on a change that this release of api lacks: a repository cannot be read",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestMissingDependencyIsAWarning(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.rollOut("test", "port: 80", 0)
	missing := service.MissingDependency{ID: "i", Of: "acme/api#1", On: "acme/stock#7", Service: "stock"}
	b.do(&state.RecordMissingDependencies{Key: testAPI, Missing: []service.MissingDependency{missing}})
	wantWarnings(t, "the service", b.showAPI().GetWarnings(), "service stock no longer runs acme/stock#7")
}
