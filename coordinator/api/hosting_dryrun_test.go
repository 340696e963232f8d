package api

import (
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestDeployDryRun(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.hostShop()
	const method = "DeployService/Deploy"
	for name, tenant := range map[string]string{"api": "default", "shop-api": "shop"} {
		body := `{"dry_run":true,"environment":"test","image":"a","service_yaml":"{service: ` + name + `, deploy: {}}"}`
		res := ask(b, method, body, &pb.DeployResponse{})
		if res.GetRelease().GetTenant() != tenant || res.GetPromotion() != nil {
			t.Errorf("%s: %v", name, res)
		}
	}
	if v := b.store.View(); len(v.Releases("api")) != 0 || len(v.Releases("shop-api")) != 1 {
		t.Error("a dry run created a release")
	}
	b.refuses(method, `{"dry_run":true,"environment":"tset","service_yaml":"{service: api, deploy: {}}"}`, "there are")
	b.refuses(method, `{"dry_run":true,"environment":"test","tenant":"default","service_yaml":"{service: shop-api, deploy: {}}"}`,
		"another tenant")
}

func TestCreateReplacesTheUnusedImplicitEnvironment(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	const method, staging = "EnvironmentService/CreateEnvironment", `,"settings":{"tier":"staging"}}`
	b.api.cfg.ImplicitEnvironment = "dev"
	for _, name := range []string{"dev", "other"} {
		ask(b, method, `{"name":"`+name+`","settings":{"tier":"development"}}`, &pb.CreateEnvironmentResponse{})
	}
	b.answer("ada", method, `{"name":"dev"}`, `"tier":"development"`, `"changed":false`)
	b.refuses(method, `{"name":"other"`+staging, "already exists")
	if res := ask(b, method, `{"name":"dev"`+staging, &pb.CreateEnvironmentResponse{}); res.GetEnvironment().GetTier() != "staging" {
		t.Errorf("got %v", res)
	}
	b.answer("ada", method, `{"name":"dev"}`, `"tier":"staging"`, `"changed":false`)
	b.refuses(method, `{"name":"dev","settings":{"tier":"development"}}`, "already exists")

	b.api.cfg.ImplicitEnvironment = "other"
	ask(b, "DeployService/Deploy", `{"environment":"other","image":"a","service_yaml":"{service: api, deploy: {}}"}`, &pb.DeployResponse{})
	b.refuses(method, `{"name":"other"`+staging, "already exists")
}
