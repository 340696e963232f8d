package api

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestNewTenantHasNoHostAccess(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	const method = "IdentityService/CreateTenant"
	b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "existing"}})
	for request, want := range map[string]bool{
		`{"id":"plain"}`:                            false,
		`{"id":"restricted","restricted":true}`:     false,
		`{"id":"raw","grants":["docker_raw"]}`:      false,
		`{"id":"granted","grants":["host_access"]}`: true,
		`{"id":"existing"}`:                         true,
	} {
		for range 2 {
			got := ask(b, method, request, &pb.CreateTenantResponse{}).GetTenant().GetHostAccess()
			if got != want {
				t.Errorf("%s: host access is %t, want %t", request, got, want)
			}
		}
	}
	b.refuses(method, `{"id":"existing","restricted":true}`, "already")
	b.refuses(method, `{"id":"plain","grants":["host_access"]}`, "slipway tenant grant")
	b.refuses(method, `{"id":"both","restricted":true,"grants":["host_access"]}`, "cannot hold the grant")

	b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "self-service", Restricted: true, CreatedBy: "ann"}})
	b.refuses(method, `{"id":"self-service"}`, "which user ann has created")
}

func TestEnvironmentWithoutATier(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	const create, update = "EnvironmentService/CreateEnvironment", "EnvironmentService/UpdateEnvironment"
	b.answer("ada", create, `{"name":"omitted"}`, `"tier":"production"`)
	b.answer("ada", create, `{"name":"empty","settings":{"tier":""}}`, `"tier":"production"`)

	b.answer("ada", create, `{"name":"test"}`, `"tier":"development"`, `"changed":false`)
	b.answer("ada", update, `{"name":"test","settings":{"domain":"test.example.com"}}`, `"tier":"development"`)
	b.answer("ada", update, `{"name":"live","settings":{"tier":""}}`, `"tier":"production"`)
}
