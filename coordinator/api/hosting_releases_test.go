package api

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestDeleteReleases(t *testing.T) {
	t.Parallel()
	const method = "ReleaseService/DeleteReleases"
	b := newFixture(t)
	b.as("bo", ci.RoleMember, "shop")
	b.as("cy", ci.RoleAdmin, "shop")
	for _, id := range []string{"one", "two", "three"} {
		b.do(&state.CreateRelease{Release: service.Release{ID: id, Tenant: "shop", Image: "web:1", File: service.File{Service: "web"}}})
	}
	b.callImages(method, "secret-bo", `{"keep":0}`, 403, "needs the role admin")
	b.callImages(method, "secret-cy", `{}`, 400, "either")
	b.callImages(method, "secret-cy", `{"keep":1,"releases":["r1"]}`, 400, "either")
	b.callImages(method, "secret-cy", `{"keep":-1}`, 400, "negative")
	b.callImages(method, "secret-cy", `{"releases":["r1",""]}`, 404, "has no release")
	b.callImages(method, "secret-cy", `{"keep":9}`, 200, `{"service":"web"}`)
	b.callImages(method, "secret-cy", `{"keep":0,"dry_run":true}`, 200, `["r3","r2","r1"]`)
	b.callImages(method, "secret-cy", `{"releases":["r3","3"]}`, 200, `["r3"]`)
	b.callImages(method, "secret-cy", `{"keep":1}`, 200, `["r1"]`)
	b.callImages("HostingService/GetRelease", "secret-bo", `{}`, 200, `"name":"r2"`)
	b.callImages(method, "secret-cy", `{"keep":0}`, 200, `["r2"]`)
	b.callImages("HostingService/ListReleases", "secret-bo", `{}`, 200, `{}`)
	b.callImages("HostingService/GetRelease", "secret-bo", `{"release":"r1"}`, 200, `"deleted_at"`)
}
