package coordinator

import (
	"bytes"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/validate"

	"github.com/slipway-ci/slipway/coordinator/builds/registry"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// balancer sends each request to the next coordinator.
type balancer struct {
	http.Transport
	members []*testMember
	next    atomic.Int64
}

func (b *balancer) RoundTrip(r *http.Request) (*http.Response, error) {
	out := r.Clone(r.Context())
	out.URL.Scheme, out.URL.Host = "http", b.members[int(b.next.Add(1))%len(b.members)].currentInfo().Listen
	res, err := b.Transport.RoundTrip(out)
	if err == nil {
		res.Request = r
	}
	return res, err
}

func TestRestoredClusterServesACopyOfTheImages(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	f := newTestCluster(t, nil)
	through := func(members ...*testMember) []remote.Option {
		b := &balancer{members: members}
		t.Cleanup(b.CloseIdleConnections)
		return []remote.Option{remote.WithTransport(b), remote.WithAuth(&authn.Basic{Username: "any", Password: f.token})}
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	saved, err := f.leader().wired().node.Save(t.Context())
	check(err)
	var snapshot bytes.Buffer
	check(saved.Persist(&snapshot))
	ref := name.MustParseReference("localhost/default/web:v1")
	index, err := random.Index(1000, 3, 2)
	check(err)
	check(remote.WriteIndex(ref, index, through(f.members...)...))

	restored := &testMember{t: t, cfg: f.members[0].cfg}
	restored.cfg.Dir, restored.cfg.Seeds, restored.cfg.Prefix = t.TempDir(), nil, "copy"
	bucket := f.members[0].wired().bucket
	objects, err := bucket.List(t.Context(), f.members[0].wired().key("images/"), "")
	check(err)
	for _, o := range objects {
		r, err := bucket.Get(t.Context(), o.Key, 0, -1)
		check(err)
		_, err = bucket.Put(t.Context(), "copy"+strings.TrimPrefix(o.Key, "ci"), r, o.Size, objectstore.PutOptions{})
		check(err)
		r.Close()
	}
	for _, s := range f.members {
		s.kill()
	}

	restored.start()
	t.Cleanup(restored.kill)
	restored.waitReady()
	c := restored.wired()
	_, err = c.node.Restore(t.Context(), &snapshot, ci.System)
	check(err)
	_, err = c.images.Collect(t.Context(), c.store.View().Tenant(ci.DefaultTenant), ci.System, registry.CollectOptions{Early: true})
	check(err)
	pulled, err := remote.Index(ref, through(restored)...)
	check(err)
	check(validate.Index(pulled))
}
