package api

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// listRows returns the rows of all pages as JSON texts. A size of 0 makes one call without paging.
func (b *fixture) listRows(method, filters string, size int) (rows []string) {
	b.t.Helper()
	list := rpc.Lookup("/slipway.v1." + method).Paging
	request := map[string]any{}
	if err := json.Unmarshal([]byte(filters), &request); err != nil {
		b.t.Fatal(err)
	}
	for {
		request["page_size"] = size
		body, _ := json.Marshal(request)
		var res map[string]json.RawMessage
		var page []json.RawMessage
		_ = json.Unmarshal([]byte(b.callImages(method, "secret-ada", string(body), http.StatusOK, "")), &res)
		_ = json.Unmarshal(res[list.Rows], &page) // an empty list is left out
		if size > 0 && len(page) > size {
			b.t.Fatalf("%s returned %d rows for the page size %d", method, len(page), size)
		}
		for _, row := range page {
			rows = append(rows, string(row))
		}
		if res["next_page_token"] == nil {
			return rows
		}
		request["page_token"] = res["next_page_token"]
	}
}

func TestPagesAddUpToTheList(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	b.serve("shop", "web", service.Config{})
	b.reported("")
	run := fmt.Sprintf(`{"run":%q}`, b.reported("<failure/>").ID)
	for _, name := range []string{"a", "b", "c"} {
		b.user(name, roles{"shop": ci.RoleMember})
		b.submit()
		b.attempt(b.submit().GetId(), "build")
		b.do(&state.SetVariable{Tenant: "shop", Key: name, Value: name})
		b.do(&state.CreateRelease{Release: service.Release{ID: name, Tenant: "shop", Image: "api:1", File: service.File{Service: "web"}}})
	}
	for method, filters := range map[string]string{
		"RunService/ListRuns": `{}`, "RunService/ListArtifacts": run, "ResultService/ListTests": `{"sha":"abab"}`,
		"AdminService/ListAudit": `{}`, "AdminService/ListAgents": `{}`, "EventService/ListEvents": `{"from":"0"}`,
		"IdentityService/ListTokens": `{}`, "IdentityService/ListTenants": `{}`, "IdentityService/ListPools": `{}`,
		"UserService/ListUsers": `{}`, "MemberService/ListRoleBindings": `{"tenant":"shop"}`, "VariableService/ListVariables": `{"tenant":"shop"}`,
		"HostingService/ListServices": `{}`, "HostingService/ListReleases": `{"service":"web"}`,
	} {
		whole, paged := b.listRows(method, filters, 0), b.listRows(method, filters, 1)
		slices.Sort(whole)
		slices.Sort(paged)
		if len(whole) < 2 || !slices.Equal(whole, paged) {
			t.Errorf("%s: the list has %d rows, and its pages have %d or others", method, len(whole), len(paged))
		}
	}
}

func TestPagesPassTheReleasedLimit(t *testing.T) {
	t.Parallel()
	const method, total = "PromotionService/ListPromotions", defaultPromotions + 10
	b, _ := seedShop(t)
	for i := 1; i < total; i++ {
		key := service.Key{Environment: "beta", Service: fmt.Sprint("s", i)}
		b.do(&state.CreateRelease{Release: service.Release{ID: key.Service, Tenant: "shop", Image: "api:1", File: service.File{Service: key.Service}}})
		b.do(&state.RequestPromotion{Request: promotion.Request{ID: "p-" + key.Service, Key: key, Via: promotion.ViaPromote, Release: key.Service}})
	}
	if n := len(b.listRows(method, `{}`, 0)); n != defaultPromotions {
		t.Errorf("a request without paging returned %d rows, want %d", n, defaultPromotions)
	}
	if rows := b.listRows(method, `{}`, 25); len(slices.Compact(slices.Sorted(slices.Values(rows)))) != total {
		t.Errorf("the pages have %d rows, want %d different ones", len(rows), total)
	}
}

func TestOpenAPIHasTheMethodsForUsers(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, b.url+"/openapi.json", nil)
	res, err := b.client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	text, _ := io.ReadAll(res.Body)
	var document struct{ Paths map[string]any }
	if err := json.Unmarshal(text, &document); err != nil {
		t.Fatal(err)
	}
	for procedure, m := range rpc.All() {
		_, documented := document.Paths[procedure]
		if documented == (m.Permission == pb.Permission_PERMISSION_NODE) {
			t.Errorf("%s has %s, and is documented: %t; run `make proto`", procedure, m.Permission, documented)
		}
		delete(document.Paths, procedure)
	}
	if len(document.Paths) > 0 {
		t.Errorf("the document has methods that do not exist: %v", slices.Collect(maps.Keys(document.Paths)))
	}
}

func TestEveryJSONErrorHasDetails(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for name, c := range map[string]struct {
		method, body string
		status       int
		kind, text   string
	}{
		"an unknown field":  {"RunService/ListRuns", `{"limt":1}`, 400, "invalid", "limt"},
		"no JSON":           {"RunService/ListRuns", `limit`, 400, "invalid", "limit"},
		"an unknown method": {"RunService/ListRun", `{}`, 404, "unsupported", "/openapi.json"},
		"a stream":          {"ConsoleService/StreamServiceLogs", `{}`, 415, "invalid", "application/connect+json"},
		"of a handler":      {"RunService/GetRun", `{"run":"nosuch"}`, 404, "not_found", "nosuch"},
	} {
		status, body := b.post(ourServices+c.method, "secret-ada", c.body)
		var got struct {
			Message string
			Details []struct{ Debug struct{ Kind string } }
		}
		_ = json.Unmarshal([]byte(body), &got)
		if status != c.status || len(got.Details) != 1 || got.Details[0].Debug.Kind != c.kind || !strings.Contains(got.Message, c.text) {
			t.Errorf("%s: got %d %s, want %d, %s and %q", name, status, body, c.status, c.kind, c.text)
		}
	}
}
