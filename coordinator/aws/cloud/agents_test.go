package cloud

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

var (
	sharedPool = ci.Pool{Name: "default", Shared: true}
	shopPool   = ci.Pool{Name: "shop", Tenant: "shop"}
)

// checkAgentScopes checks what a real store allows the agents of each kind of pool.
func checkAgentScopes(t *testing.T, cfg objectstore.Config) {
	ctx := t.Context()
	store, err := objectstore.Open(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	root := logpath.Scheme + cfg.Bucket + "/ci/c1"
	agents, err := NewAgents(AgentsConfig{Store: store, Root: root, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	if agents.probe(ctx); agents.Problem() != nil {
		t.Error(agents.Problem())
	}
	attempt := func(tenant ci.TenantID) logpath.Path { return logpath.New(root, tenant, "run", "build", 1, 1) }
	const all, read, none = "get put delete", "get", ""
	for key, want := range map[string]struct{ shop, shared string }{
		attempt("shop").Chunk(1):                        {all, all},
		attempt("shop").Artifact("a/b"):                 {all, all},
		attempt("shop").ExpiryMarker(time.Now()):        {all, all},
		attempt("bank").ExpiryMarker(time.Now()):        {none, all},
		logpath.Caches(root, "shop") + "key":            {all, all},
		logpath.Source(root, "shop", "sum"):             {read, read},
		attempt("bank").Status():                        {none, all},
		attempt("shop2").Status():                       {none, all},
		logpath.Caches(root, "bank") + "key":            {none, all},
		logpath.Source(root, "bank", "sum"):             {none, read},
		logpath.Runs(root, "shop") + "_probe/doctor/x":  {all, all},
		logpath.ProbeRoot(root, "shop") + "/doctor/x":   {all, none},
		logpath.ProbeRoot(root, "") + "/doctor/x":       {none, all},
		logpath.RunRecord(root, "shop", "run"):          {none, none},
		logpath.RunRecord(root, "r", "run"):             {none, none}, // names that resemble the layout
		logpath.RunRecord(root, "cache", "run"):         {none, none},
		logpath.RunMark(root, "r", time.Now(), "run"):   {none, none},
		logpath.RunIndex(root) + "000000000001_1-1":     {none, none},
		logpath.Audit(root) + "0000000001/page":         {none, none},
		logpath.ClusterRecord(root):                     {none, none},
		"ci/c1/images/shop/1/main/tags/r/protected/v1":  {none, none},
		"ci/c1/events/1/page":                           {none, none},
		"ci/c1/snapshots/today":                         {none, none},
		"ci/another/t/shop/r/run/build/1-1/status.json": {none, none},
	} {
		for pool, want := range map[ci.Pool]string{shopPool: want.shop, sharedPool: want.shared} {
			if _, err := store.Put(ctx, key, strings.NewReader("x"), 1, objectstore.PutOptions{}); err != nil {
				t.Fatal(err)
			}
			if got := allowed(t, bucketOf(t, agents, pool), key); got != want {
				t.Errorf("pool %s may %q on %s, want %q", pool.Name, got, key, want)
			}
		}
	}
	for prefix, want := range map[string]struct{ shop, shared bool }{
		attempt("shop").Prefix():     {true, true},
		logpath.Caches(root, "shop"): {true, true},
		attempt("bank").Prefix():     {false, true},
		logpath.Caches(root, "bank"): {false, true},
		logpath.Runs(root, "shop"):   {},
		logpath.Audit(root):          {},
		"ci/c1/t/":                   {},
		"":                           {},
	} {
		for pool, want := range map[ci.Pool]bool{shopPool: want.shop, sharedPool: want.shared} {
			if _, err := bucketOf(t, agents, pool).List(ctx, prefix, ""); permitted(t, err) != want {
				t.Errorf("pool %s lists %q: %v", pool.Name, prefix, err)
			}
		}
	}
	b, large := bucketOf(t, agents, shopPool), attempt("shop").Artifact("large")
	if _, err := b.Put(ctx, large, strings.NewReader(strings.Repeat("x", 9<<20)), -1, objectstore.PutOptions{}); err != nil {
		t.Errorf("a multipart upload: %v", err)
	}
	if err := b.Delete(ctx, large, attempt("shop").Key("absent")); err != nil {
		t.Errorf("deleting several objects: %v", err)
	}
	if _, err := b.Stat(ctx, large); ci.KindOf(err) != ci.NotFound {
		t.Errorf("a missing key: %v", err)
	}
}

func bucketOf(t *testing.T, a *Agents, pool ci.Pool) objectstore.Bucket {
	t.Helper()
	c, err := a.Issue(t.Context(), pool)
	if err != nil {
		t.Fatal(err)
	}
	return a.cfg.Store.As(c)
}

func permitted(t *testing.T, err error) bool {
	t.Helper()
	if err != nil && ci.KindOf(err) != ci.Forbidden {
		t.Errorf("neither allowed nor forbidden: %v", err)
	}
	return err == nil
}

// allowed returns the operations that succeed on an existing object.
func allowed(t *testing.T, b objectstore.Bucket, key string) string {
	t.Helper()
	var ops []string
	if body, err := b.Get(t.Context(), key, 0, -1); permitted(t, err) {
		_ = body.Close()
		ops = append(ops, "get")
	}
	if _, err := b.Put(t.Context(), key, strings.NewReader("y"), 1, objectstore.PutOptions{}); permitted(t, err) {
		ops = append(ops, "put")
	}
	if permitted(t, b.Delete(t.Context(), key)) {
		ops = append(ops, "delete")
	}
	return strings.Join(ops, " ")
}

// fakeSTS is a store with a clock. It opens no connection.
type fakeSTS struct {
	fakeStore
	objectstore.Bucket
	now                      time.Time
	calls                    atomic.Int64
	stsErr, statErr, listErr error
}

func (f *fakeSTS) AssumeRole(ctx context.Context, r objectstore.RoleRequest) (objectstore.Credentials, error) {
	_, _ = f.fakeStore.AssumeRole(ctx, r) // records the request
	return objectstore.Credentials{AccessKeyID: fmt.Sprint(f.calls.Add(1)), Expiration: f.now.Add(r.Duration)}, f.stsErr
}

func (f *fakeSTS) As(objectstore.Credentials) objectstore.Bucket { return f }

func (f *fakeSTS) Stat(context.Context, string) (objectstore.Object, error) {
	return objectstore.Object{}, f.statErr
}

func (f *fakeSTS) List(context.Context, string, string) ([]objectstore.Object, error) {
	return nil, f.listErr
}

func newFakeSTS(t *testing.T, endpoint, role string) (*fakeSTS, *Agents) {
	t.Helper()
	f := &fakeSTS{fakeStore: fakeStore{endpoint: endpoint}, now: time.Unix(1e9, 0), statErr: ci.Errorf(ci.Forbidden, "denied")}
	a, err := NewAgents(AgentsConfig{Store: f, Root: "s3://b/c1", Role: role, Now: func() time.Time { return f.now }, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return f, a
}

func TestAgentsShareCredentialsPerScope(t *testing.T) {
	f, a := newFakeSTS(t, minio, "")
	var g errgroup.Group
	for i := range 3000 {
		pool := []ci.Pool{sharedPool, shopPool, {Name: "shop-gpu", Tenant: "shop"}}[i%3]
		g.Go(func() error { _, err := a.Issue(t.Context(), pool); return err })
	}
	if err := g.Wait(); err != nil || f.calls.Load() != 2 {
		t.Fatalf("%d calls of STS for two scopes, %v", f.calls.Load(), err)
	}
	f.now = f.now.Add(5 * time.Minute)
	if c, err := a.Issue(t.Context(), shopPool); err != nil || c.Expiration != f.now.Add(time.Hour) {
		t.Errorf("after 5 minutes: %+v, %v", c, err)
	}
	if _, err := a.Issue(t.Context(), ci.Pool{Name: "removed"}); ci.KindOf(err) != ci.Forbidden {
		t.Errorf("a pool without tenants: %v", err)
	}
}

func TestAgentSTSFailures(t *testing.T) {
	f, a := newFakeSTS(t, minio, "")
	fails := func(want string) {
		t.Helper()
		f.now = f.now.Add(5 * time.Minute)
		before := f.calls.Load()
		for range 10 {
			if c, err := a.Issue(t.Context(), shopPool); ci.KindOf(err) != ci.Unavailable || c != (objectstore.Credentials{}) {
				t.Fatalf("got %+v, %v", c, err)
			}
		}
		if err := a.Problem(); err == nil || !strings.Contains(err.Error(), want) || f.calls.Load() != before+1 {
			t.Errorf("the problem is %v after %d calls, want %q after one", err, f.calls.Load()-before, want)
		}
	}
	denied := f.statErr
	for _, f.statErr = range []error{nil, ci.Errorf(ci.NotFound, "no marker yet")} {
		fails("does not enforce session policies")
	}
	f.statErr = ci.Errorf(ci.Unavailable, "outage")
	fails("cannot verify")

	f.statErr, f.now = denied, f.now.Add(5*time.Second)
	if _, err := a.Issue(t.Context(), shopPool); err != nil || a.Problem() != nil {
		t.Fatalf("after the recovery: %v, %v", err, a.Problem())
	}
	f.stsErr = denied
	fails("denied; check that the store")

	// The scope's agents have left, and the store refuses what STS returns.
	f.stsErr, f.listErr, f.now = nil, denied, f.now.Add(3*time.Minute)
	if a.probe(t.Context()); a.Problem() == nil || !strings.Contains(a.Problem().Error(), "permissions of store.agent_role") {
		t.Errorf("the problem is %v", a.Problem())
	}
	before := f.calls.Load()
	f.listErr = nil
	if a.probe(t.Context()); a.Problem() != nil || f.calls.Load() != before+1 {
		t.Errorf("refused credentials were reused, or the problem remains: %v", a.Problem())
	}
}

func TestAgentRequestOnAWS(t *testing.T) {
	const role = "arn:aws-cn:iam::1:role/agents"
	f, a := newFakeSTS(t, aws, role)
	if _, err := a.Issue(t.Context(), ci.Pool{Tenant: ci.TenantID(strings.Repeat("t", maxTenantName))}); err != nil {
		t.Fatal(err)
	}
	r := f.asked
	if r.Role != role || r.Duration != time.Hour || len(r.Session) != maxSessionName || len(r.Policy) > maxPolicy || !json.Valid([]byte(r.Policy)) ||
		!strings.Contains(r.Policy, `"arn:aws-cn:s3:::b/c1/t/tt`) || !strings.Contains(r.Policy, "kms:GenerateDataKey") {
		t.Errorf("asked for %+v", r)
	}
}

func TestAgentSTSConfiguration(t *testing.T) {
	longest := logpath.Scheme + strings.Repeat("b", 63) + "/" + strings.Repeat("p", 64) + "/" + strings.Repeat("c", 26)
	for name, c := range map[string]struct {
		cfg  AgentsConfig
		want string
	}{
		"long names":    {AgentsConfig{Role: bound, Root: longest}, ""},
		"no role":       {AgentsConfig{Root: "s3://b/c"}, "needs store.agent_role"},
		"a long prefix": {AgentsConfig{Role: bound, Root: longest + strings.Repeat("p", 100)}, "shorter store.prefix"},
		"a wildcard":    {AgentsConfig{Role: bound, Root: "s3://b/*/c"}, "store.prefix contains"},
		"too short":     {AgentsConfig{Role: bound, Root: "s3://b/c", Life: time.Minute}, "15m to 12h"},
		"too long":      {AgentsConfig{Role: bound, Root: "s3://b/c", Life: 13 * time.Hour}, "15m to 12h"},
	} {
		c.cfg.Store = &fakeSTS{fakeStore: fakeStore{endpoint: aws}}
		if _, err := NewAgents(c.cfg); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
