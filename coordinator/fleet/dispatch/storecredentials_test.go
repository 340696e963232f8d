package dispatch

import (
	"context"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/pki"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestStoreCredentialsFollowThePool(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.do(&state.CreatePool{Pool: ci.Pool{Name: "own", Tenant: "shop"}})
	b.do(&state.CreateJoinToken{TTL: time.Hour, Token: ci.JoinToken{ID: "t1", Hash: "hash", Role: ci.NodeAgent, Uses: 1, Pool: "own"}})
	b.do(&state.AdmitNode{Node: ci.Node{ID: "a1", Role: ci.NodeAgent, Name: "host-a1", Key: "key"}, Hash: "hash"})
	own, shared := b.registered("a1"), b.registered("a2")
	service := storeCredentialService{b.service, func(_ context.Context, p ci.Pool) (objectstore.Credentials, error) {
		return objectstore.Credentials{AccessKeyID: p.Name + "/" + string(p.Tenant)}, nil
	}}
	check := func(what string, a *agent, want string, kind ci.Kind) {
		t.Helper()
		ctx := withPeer(t.Context(), pki.Identity{Cluster: "c1", Role: pki.RoleAgent, NodeID: a.id}, nil)
		res, err := service.FetchStoreCredentials(ctx, &pb.FetchStoreCredentialsRequest{Incarnation: a.incarnation})
		if res.GetAccessKeyId() != want || want == "" && ci.KindOf(err) != kind {
			t.Errorf("%s: got %v, %v", what, res, err)
		}
	}
	check("a tenant's pool", own, "own/shop", ci.Internal)
	check("a shared pool", shared, "default/", ci.Internal)
	b.noLeader.Store(true)
	check("a member that may lag", own, "", ci.Unavailable)
	b.noLeader.Store(false)
	b.do(&state.RemoveNode{ID: "a1", Role: ci.NodeAgent})
	check("a removed agent", own, "", ci.Forbidden)
}
