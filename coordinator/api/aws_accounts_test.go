package api

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const accountRole = "arn:aws:iam::210987654321:role/slipway"

// oneAccount lets the coordinators assume accountRole only.
type oneAccount struct{}

func (oneAccount) Region() string { return "us-east-2" }

func (oneAccount) CheckAccount(_ context.Context, _ string, account service.AWSAccount) error {
	if account.Role != accountRole {
		return ci.Errorf(ci.Forbidden, "AccessDenied")
	}
	return nil
}

func TestEnvironmentAccountSettings(t *testing.T) {
	t.Parallel()
	b := hostingBed(t)
	b.api.cfg.AWSAccounts = oneAccount{}
	const update = "EnvironmentService/UpdateEnvironment"
	body := func(settings string) string { return `{"name":"test","settings":{` + settings + `}}` }
	set := func(settings string) *pb.UpdateEnvironmentResponse {
		return ask(b, update, body(settings), &pb.UpdateEnvironmentResponse{})
	}
	for settings, want := range map[string]string{
		`"aws_region":"eu-west-1"`:                                "a region needs a role",
		`"aws_role":"slipway"`:                                    "not the ARN of a role",
		`"aws_role":"` + accountRole + `","aws_region":"ireland"`: "not an AWS region",
		`"aws_role":"` + accountRole + `-2"`:                      "AccessDenied",
		`"service_roles":{"shop":"` + accountRole + `"}`:          "not TENANT/SERVICE",
		`"service_roles":{"absent/api":"` + accountRole + `"}`:    "there is no tenant",
		`"service_roles":{"shop/api/pr-1":"` + accountRole + `"}`: "invalid service name",
		`"service_roles":{"shop/api":""}`:                         "has no role",
	} {
		b.refuses(update, body(settings), want)
	}
	account := set(`"aws_role":"` + accountRole + `"`).GetEnvironment().GetAws()
	if account.GetAccount() != "210987654321" || account.GetRegion() != "us-east-2" || account.GetExternalId() != "slipway:environment:test" {
		t.Errorf("with the default region: %v", account)
	}
	set(`"aws_region":"eu-west-1"`)
	res := set(`"service_roles":{"shop/api":"arn:aws:iam::123456789012:role/api"}`)
	if res.GetEnvironment().GetAws().GetRegion() != "eu-west-1" || !strings.Contains(fmt.Sprint(res.GetWarnings()), "shop/api is not in account 210987654321") {
		t.Errorf("with a role of another account: %v", res)
	}
	b.as("bo", ci.RoleAdmin, "default")
	_, seen := b.post("/slipway.v1.EnvironmentService/ListEnvironments", "secret-bo", `{}`)
	if strings.Contains(seen, "shop/api") || !strings.Contains(seen, "eu-west-1") {
		t.Errorf("another tenant sees %s", seen)
	}
	e := set(`"aws_role":"","service_roles":{"shop/api":""}`).GetEnvironment()
	if e.GetAws() != nil || len(e.GetServiceRoles()) > 0 {
		t.Errorf("after the removal: %v", e)
	}
}

func TestTenantAdminCannotNameARegistryRole(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.as("bo", ci.RoleAdmin, "shop")
	code, answer := b.post("/slipway.v1.SecretService/SetSecret", "secret-bo",
		`{"name":"ecr","registry":{"registry":"210987654321.dkr.ecr.eu-west-1.amazonaws.com"},"registry_role":"`+accountRole+`"}`)
	if code != http.StatusForbidden || !strings.Contains(answer, "only a cluster administrator") {
		t.Errorf("%d %s", code, answer)
	}
}

func TestFixedValuesOfAnEnvironment(t *testing.T) {
	t.Parallel()
	fixed, fixedIn, err := splitFixed(map[string]string{"Group": "a:1", "prod:Group": "b"})
	if err != nil || fmt.Sprint(fixed, fixedIn) != "map[Group:a:1] map[prod:map[Group:b]]" {
		t.Errorf("got %v, %v, %v", fixed, fixedIn, err)
	}
	_, _, err = splitFixed(map[string]string{"prod:Group": "b"})
	if err == nil || !strings.Contains(err.Error(), "--set Group=VALUE") {
		t.Errorf("a value for one environment only: %v", err)
	}
}
