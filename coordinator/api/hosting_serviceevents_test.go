package api

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestServiceEventsStayWithTheirTenant(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	b.do(&state.RaiseLevel{Level: state.Level})
	b.serve("shop", "other", service.Config{})
	b.serve("mine", "web", service.Config{})
	for name, tt := range map[string]struct {
		req  *pb.ListEventsRequest
		want string
	}{
		"a service":                {&pb.ListEventsRequest{Service: "web"}, "release.created deployment.started deployment.succeeded"},
		"an environment":           {&pb.ListEventsRequest{Environment: "beta"}, "deployment.started deployment.succeeded"},
		"a noun":                   {&pb.ListEventsRequest{Kinds: []string{"release"}}, "release.created"},
		"another tenant's service": {&pb.ListEventsRequest{Service: "other"}, ""},
	} {
		tt.req.From = "0"
		res, err := b.events("mia").ListEvents(t.Context(), tt.req)
		if err != nil || kindsOf(res.GetEvents()) != tt.want {
			t.Errorf("%s: got %v, %v; want %s", name, res, err, tt.want)
		}
		for _, e := range res.GetEvents() {
			if e.GetService() != "web" || e.GetRelease() != "r1" {
				t.Errorf("%s: got %v", name, e)
			}
		}
	}
}

func TestARemovedPeerNeedsAttention(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	b.serve("shop", "other", service.Config{Port: 80, Allow: []string{"mine/web"}})
	b.serve("mine", "web", service.Config{Peers: []service.Peer{{Tenant: "shop", Name: "other"}}})
	needsAttention := func() bool {
		_, body := b.post("/slipway.v1.OverviewService/ListAttention", "secret-mia", `{}`)
		return strings.Contains(body, "web cannot call a peer in beta")
	}
	if needsAttention() {
		t.Error("a peer that serves needs attention")
	}
	peer := service.Key{Environment: "beta", Service: "other"}
	b.do(&state.RemoveService{Key: peer})
	b.do(&state.ReconcileService{Key: peer, Version: b.store.View().Service(peer).Version, Delete: true})
	if !needsAttention() {
		t.Error("a removed peer needs no attention")
	}
}
