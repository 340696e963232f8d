package api

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestHandOverServiceNeedsAnAdminAndBothNames(t *testing.T) {
	t.Parallel()
	const method, request = "HandoverService/HandOverService", `{"environment":"beta","service":"shop-api","from":"old"}`
	b, _ := seedShop(t)
	b.as("cy", ci.RoleAdmin, "shop")
	b.callImages(method, "secret-sue", request, 403, "this needs the role admin")
	b.callImages(method, "secret-cy", `{"environment":"beta","service":"shop-api"}`, 400, "former name")
	b.callImages(method, "secret-cy", `{"environment":"beta","from":"old"}`, 400, "new name")
	b.callImages(method, "secret-cy", request, 400, "already runs")
}
