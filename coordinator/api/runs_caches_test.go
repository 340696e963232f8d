package api

import (
	"context"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/caches"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// cacheHosts answers orders. Each host has the key "k", and those in broken fail.
type cacheHosts struct {
	broken map[ci.AgentID]ci.Kind

	mu      sync.Mutex
	removed []string
}

func (h *cacheHosts) Order(_ context.Context, agent ci.AgentID, order *pb.AgentOrder, _ time.Duration) (*pb.AnswerRequest, error) {
	if kind, found := h.broken[agent]; found {
		return nil, ci.Errorf(kind, "broken")
	}
	var q orders.CacheQuery
	if err := json.Unmarshal(order.GetConsole(), &q); err != nil {
		return nil, err
	}
	if order.GetKind() == orders.RemoveCaches.Name() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.removed = append(h.removed, fmt.Sprintf("%s %s %s", agent, q.Tenant, q.Removals[0].Key))
	}
	var listing orders.CacheListing
	if caches.Covers(q.Match, "k", "member") {
		listing.Copies = []orders.CacheCopy{{ID: "1", Key: "k", Trust: "member"}}
	}
	answer, err := json.Marshal(listing)
	return &pb.AnswerRequest{Console: answer}, err
}

func cacheBed(t *testing.T) (*fixture, *cacheHosts) {
	t.Helper()
	b := newFixture(t)
	hosts := &cacheHosts{}
	b.api.cfg.Orders = hosts
	b.as("sue", ci.RoleMember, "shop")
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "builder", BootID: "b"}})
	b.dedicatedAgent("foreign", "foreign", ci.DefaultTenant)
	for _, name := range []string{
		"shop/cache/member-0a-k__0b.tar.zst", "shop/cache/protected-0a-k__0b.tar.zst", "shop/cache/member-0a-k2__0b.tar.zst",
		"shop/cache/member-actions.0a-0c-k__0b", "shop/cache/member-actions.0a-0c-k__0b.used", "default/cache/member-0d-k__0b.tar.zst",
	} {
		b.put("p/c1/t/"+name, []byte("x"))
	}
	return b, hosts
}

func (b *fixture) cacheObjects() []string {
	b.t.Helper()
	objects, err := b.bucket.List(b.t.Context(), "p/c1/t/", "")
	if err != nil {
		b.t.Fatal(err)
	}
	var names []string
	for _, o := range objects {
		names = append(names, path.Base(o.Key))
	}
	return names
}

func TestRemoveCaches(t *testing.T) {
	t.Parallel()
	b, hosts := cacheBed(t)
	before := b.cacheObjects()
	res, err := b.fleet("sue").RemoveCaches(t.Context(), &pb.RemoveCachesRequest{Key: "k", DryRun: true})
	unchanged := slices.Equal(b.cacheObjects(), before) && len(hosts.removed) == 0 && b.auditEntries("cache.remove") == 0
	if err != nil || len(res.GetRemoved()) != 4 || !unchanged {
		t.Fatalf("a dry run returned %v, %v; nothing changed: %t", res, err, unchanged)
	}
	res, err = b.fleet("sue").RemoveCaches(t.Context(), &pb.RemoveCachesRequest{Key: "k"})
	if err != nil || len(res.GetRemoved()) != 4 || len(res.GetGaps()) != 0 || b.auditEntries("cache.remove") != 1 {
		t.Fatalf("got %v, %v", res, err)
	}
	if want := []string{"member-0d-k__0b.tar.zst", "member-0a-k2__0b.tar.zst"}; !slices.Equal(b.cacheObjects(), want) {
		t.Errorf("the bucket has %q, want %q", b.cacheObjects(), want)
	}
	if want := []string{"a1 shop k"}; !slices.Equal(hosts.removed, want) {
		t.Errorf("the hosts removed %q, want %q", hosts.removed, want)
	}

	b.put("p/c1/t/shop/cache/protected-0a-k__0b.tar.zst", []byte("a late upload"))
	list, err := b.fleet("sue").ListCaches(t.Context(), &pb.ListCachesRequest{Trust: "protected"})
	if err != nil || len(list.GetCaches()) != 0 {
		t.Errorf("after a late upload, the list is %v, %v", list, err)
	}
}

func TestRemoveCachesNamesTheHostsThatItMissed(t *testing.T) {
	t.Parallel()
	b, hosts := cacheBed(t)
	hosts.broken = map[ci.AgentID]ci.Kind{"hung": ci.Unavailable}
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "hung", Name: "hung", BootID: "b"}})
	res, err := b.fleet("sue").RemoveCaches(t.Context(), &pb.RemoveCachesRequest{Key: "only-there"})
	var got []string
	for _, gap := range res.GetGaps() {
		got = append(got, fmt.Sprint(gap.GetAgent(), " ", gap.GetDeferred()))
	}
	if want := []string{"hung true"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the gaps are %q, %v; want %q", got, err, want)
	}
	if len(state.CacheRemovalsOf(b.store.View(), "shop")) != 1 {
		t.Error("the removal is not stored for those hosts")
	}
}

func TestRefusedCacheRemovals(t *testing.T) {
	t.Parallel()
	b, _ := cacheBed(t)
	b.as("vic", ci.RoleViewer, "shop")
	remove := func(user string, req *pb.RemoveCachesRequest) error {
		_, err := b.fleet(user).RemoveCaches(t.Context(), req)
		return err
	}
	wantErr(t, "a viewer", remove("vic", &pb.RemoveCachesRequest{Key: "k"}), ci.Forbidden, "member")
	wantErr(t, "no key", remove("sue", &pb.RemoveCachesRequest{}), ci.Invalid, "name the key")
	wantErr(t, "an empty prefix", remove("sue", &pb.RemoveCachesRequest{Prefix: true}), ci.Invalid, "name the key")
	wantErr(t, "an unknown key", remove("sue", &pb.RemoveCachesRequest{Key: "typo"}), ci.NotFound, "slipway cache ls")
	wantErr(t, "an unknown level", remove("sue", &pb.RemoveCachesRequest{Key: "k", Trust: "high"}), ci.Invalid, "protected, member, untrusted")
	if got := state.CacheRemovalsOf(b.store.View(), "shop"); len(got) != 0 {
		t.Errorf("stored %v", got)
	}
}
