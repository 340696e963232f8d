package api

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestServiceMapShowsOnlyVisibleTenants(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	b.serve("shop", "open", service.Config{Allow: []string{"mine/web"}, Peers: []service.Peer{{Name: "vault"}}})
	b.serve("mine", "web", service.Config{Peers: []service.Peer{{Name: "open", Tenant: "shop"}, {Name: "cron"}}})
	b.serve("mine", "cron", service.Config{Peers: []service.Peer{{Name: "web"}}})
	cases := []struct {
		name, user, request string
		want                []string
	}{
		{"a member", "mia", `{}`, []string{"cron r1 down [web:down]", "web r1 down [cron:down :connected]"}},
		{"one tenant", "ada", `{"tenant":"mine","environment":"beta"}`, []string{"cron r1 down [web:down]", "web r1 down [cron:down open:down]"}},
	}
	for _, c := range cases {
		code, body := b.post("/slipway.v1.ServiceMapService/GetServiceMap", "secret-"+c.user, c.request)
		res := &pb.GetServiceMapResponse{}
		err := protojson.Unmarshal([]byte(body), res)
		if code != http.StatusOK || err != nil {
			t.Fatalf("%s: %d %s", c.name, code, body)
		}
		var got []string
		for _, s := range res.GetServices() {
			var calls []string
			for _, call := range s.GetCalls() {
				calls = append(calls, call.GetService()+":"+call.GetState())
			}
			got = append(got, fmt.Sprint(s.GetName(), " ", s.GetRelease(), " ", s.GetState(), " ", calls))
		}
		if res.GetEnvironment() != "beta" || !slices.Equal(got, c.want) {
			t.Errorf("%s sees %q in %q, want %q in beta", c.name, got, res.GetEnvironment(), c.want)
		}
	}
	code, body := b.post("/slipway.v1.ServiceMapService/GetServiceMap", "secret-mia", `{"environment":"betta"}`)
	if code != http.StatusNotFound {
		t.Errorf("an unknown environment gives %d %s", code, body)
	}
}
