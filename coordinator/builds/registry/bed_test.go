package registry

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

// hookedBucket calls a hook before each request. The hook can delay the request or fail it.
type hookedBucket struct {
	*objectstoretest.Fake
	hook atomic.Pointer[func(ctx context.Context, key string) error]
}

func (h *hookedBucket) setHook(hook func(ctx context.Context, key string) error) { h.hook.Store(&hook) }

func (h *hookedBucket) before(ctx context.Context, key string) error {
	if hook := h.hook.Load(); hook != nil && *hook != nil {
		return (*hook)(ctx, key)
	}
	return nil
}

func (h *hookedBucket) Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (string, error) {
	if err := h.before(ctx, key); err != nil {
		return "", err
	}
	return h.Fake.Put(ctx, key, r, size, opt)
}

func (h *hookedBucket) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if err := h.before(ctx, key); err != nil {
		return nil, err
	}
	return h.Fake.Get(ctx, key, off, n)
}

func (h *hookedBucket) List(ctx context.Context, prefix, after string) ([]objectstore.Object, error) {
	if err := h.before(ctx, prefix); err != nil {
		return nil, err
	}
	return h.Fake.List(ctx, prefix, after)
}

func (h *hookedBucket) Delete(ctx context.Context, keys ...string) error {
	if len(keys) == 0 {
		return nil
	}
	if err := h.before(ctx, keys[0]); err != nil {
		return err
	}
	return h.Fake.Delete(ctx, keys...)
}

// bed is two coordinators behind a load balancer that alternates between them.
type bed struct {
	t       *testing.T
	store   *state.Store
	log     *statetest.Proposer
	bucket  *hookedBucket
	nodes   [2]*Registry
	next    atomic.Int64
	catchUp func() error

	admin, member, viewer client // of tenant shop
}

func newBed(t *testing.T) *bed {
	b := &bed{t: t, bucket: &hookedBucket{Fake: objectstoretest.Memory()}, catchUp: func() error { return nil }}
	b.admin, b.member, b.viewer = b.user("admin", "shop"), b.user("member", "shop"), b.user("viewer", "shop")
	b.newCluster()
	return b
}

// newCluster replaces the state and the coordinators, and keeps the bucket.
func (b *bed) newCluster() {
	b.store = state.New()
	b.log = &statetest.Proposer{Store: b.store}
	for i := range b.nodes {
		b.nodes[i] = New(Config{
			Bucket: b.bucket, Prefix: "c/", Source: b.store, Proposer: b.log, Ready: func() error { return nil },
			CatchUp: func(context.Context) error { return b.catchUp() },
			User: func(_ *http.Request, token string) (Caller, error) {
				role, tenant, ok := strings.Cut(token, "@")
				if !ok {
					return Caller{}, ci.Errorf(ci.Unauthenticated, "unknown token")
				}
				return Caller{Actor: ci.Actor{Kind: ci.ActorToken, Name: token}, Role: ci.Role(role), Tenant: ci.TenantID(tenant)}, nil
			},
			Agent:   func(r *http.Request) (ci.AgentID, error) { return ci.AgentID(r.Header.Get("Agent")), nil },
			URLs:    func() []string { return []string{"https://ci.example.com", "http://127.0.0.1:7070"} },
			Metrics: metric.New(), Log: slog.New(slog.DiscardHandler),
		})
	}
	b.do(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	for _, tenant := range []ci.TenantID{ci.DefaultTenant, "shop", "bank"} {
		b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: tenant}})
	}
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "a1", Slots: 99}})
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "a2", Name: "a2", Slots: 99}})
}

// nodeKey selects a coordinator for a context's requests.
type nodeKey struct{}

func (b *bed) node(ctx context.Context) *Registry {
	if i, ok := ctx.Value(nodeKey{}).(int); ok {
		return b.nodes[i]
	}
	return b.nodes[b.next.Add(1)%2]
}

func (b *bed) do(op state.Op) {
	b.t.Helper()
	if _, err := b.log.Propose(b.t.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		b.t.Fatalf("%s: %v", op.Name(), err)
	}
}

func (b *bed) shop() *ci.Tenant { return b.store.View().Tenant("shop") }

func (b *bed) release(tenant ci.TenantID, name, image string) {
	b.t.Helper()
	b.do(&state.CreateRelease{Release: service.Release{ID: id.New(), Tenant: tenant, Image: image, File: service.File{Service: name}}})
}

func (b *bed) collect(early bool) Collected {
	b.t.Helper()
	done, err := b.nodes[0].Collect(b.t.Context(), b.shop(), ci.System, CollectOptions{Early: early})
	if err != nil {
		b.t.Fatal(err)
	}
	return done
}

// keys returns the keys in the bucket that contain a text.
func (b *bed) keys(part string) (keys []string) {
	for _, key := range b.bucket.Keys() {
		if strings.Contains(key, part) {
			keys = append(keys, key)
		}
	}
	return keys
}

// client sends requests as one caller.
type client struct {
	*bed
	header  map[string]string
	handler func(*Registry) http.Handler
}

func (b *bed) user(role ci.Role, tenant ci.TenantID) client {
	return client{b, map[string]string{"Authorization": "Bearer " + string(role) + "@" + string(tenant)}, (*Registry).UserHandler}
}

func (b *bed) agent(agent, header, value string) client {
	return client{b, map[string]string{"Agent": agent, header: value}, (*Registry).AgentHandler}
}

// attempt starts a run of tenant shop on agent a1. Finish ends it.
func (b *bed) attempt(trust ci.Trust) (c client, finish func()) {
	b.t.Helper()
	return b.attemptOf(trust, nil)
}

func (b *bed) attemptOf(trust ci.Trust, trigger *ci.Trigger) (c client, finish func()) {
	b.t.Helper()
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Version: 1, Name: "w", Steps: []ci.Step{{ID: "s", Run: "true", Docker: ci.DockerPrivate}}})
	if err != nil {
		b.t.Fatal(err)
	}
	b.do(&parts[0])
	run, attempt := ci.RunID(id.New()), ci.AttemptID(id.New())
	b.do(&state.CreateRun{Run: ci.Run{ID: run, Tenant: "shop", WorkflowHash: hash, Trust: trust, Trigger: trigger}})
	b.do(&state.QueueAttempt{Run: run, Step: "s", Attempt: attempt})
	b.do(&state.AssignAttempt{Run: run, Step: "s", Attempt: attempt, Agent: "a1"})
	return b.agent("a1", ci.HeaderRegistryAttempt, string(attempt)), func() {
		step := b.store.View().Run(run).Step("s")
		b.do(&state.LoseAttempt{Run: run, Step: "s", Attempt: attempt, Fence: step.Attempt(attempt).Fence, Reason: ci.ReasonAgentLost})
		b.do(&state.EndStep{Run: run, Step: "s", Generation: step.Generation, State: ci.StepFailed, Result: attempt})
		b.do(&state.SetRun{Run: run, State: ci.RunFailed})
	}
}

type response struct {
	*httptest.ResponseRecorder
	t       *testing.T
	request string
}

func (c client) stream(ctx context.Context, method, path string, body io.Reader, header ...string) response {
	r := httptest.NewRequestWithContext(ctx, method, "/v2/"+strings.TrimPrefix(path, "/v2/"), body)
	for name, value := range c.header {
		r.Header.Set(name, value)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	c.handler(c.node(ctx)).ServeHTTP(w, r)
	return response{w, c.t, method + " " + path}
}

func (c client) send(method, path, body string, header ...string) response {
	return c.stream(c.t.Context(), method, path, strings.NewReader(body), header...)
}

func (r response) want(status int, texts ...string) response {
	r.t.Helper()
	ok := r.Code == status
	for _, text := range texts {
		ok = ok && strings.Contains(r.Body.String(), text)
	}
	if !ok {
		r.t.Fatalf("%s: got %d %.400s, want %d with %q", r.request, r.Code, r.Body, status, texts)
	}
	return r
}

func (r response) location() string { return r.Header().Get("Location") }

func sum(text string) string { return digest.FromString(text).String() }

func (c client) startUpload(repo string) string {
	c.t.Helper()
	return c.send("POST", repo+"/blobs/uploads/", "").want(202).location()
}

// pushBlob uploads as Docker does.
func (c client) pushBlob(repo, data string) {
	c.t.Helper()
	at := c.send("PATCH", c.startUpload(repo), data).want(202).location()
	c.send("PUT", at+"?digest="+sum(data), "").want(201)
}

func describe(mediaType, data string) oci.Descriptor {
	return oci.Descriptor{MediaType: mediaType, Digest: digest.FromString(data), Size: int64(len(data))}
}

func encode(mediaType string, fields map[string]any) string {
	fields["schemaVersion"], fields["mediaType"] = 2, mediaType
	text, _ := json.Marshal(fields) // plain data cannot fail
	return string(text)
}

// imageOf returns a manifest whose first blob is its config.
func imageOf(blobs ...string) string {
	var layers []oci.Descriptor
	for _, blob := range blobs[1:] {
		layers = append(layers, describe(oci.MediaTypeImageLayer, blob))
	}
	return encode(oci.MediaTypeImageManifest, map[string]any{"config": describe(oci.MediaTypeImageConfig, blobs[0]), "layers": layers})
}

func indexOf(mediaType string, children ...string) string {
	var manifests []oci.Descriptor
	for _, child := range children {
		manifests = append(manifests, describe(mediaType, child))
	}
	return encode(oci.MediaTypeImageIndex, map[string]any{"manifests": manifests})
}

func signatureOf(subject, blob string) string {
	return encode(oci.MediaTypeImageManifest, map[string]any{
		"config": describe("example/signature", blob), "subject": describe(oci.MediaTypeImageManifest, subject),
	})
}

// put pushes a manifest, by its digest if tag is empty.
func (c client) put(repo, tag, manifest string) response {
	if tag == "" {
		tag = sum(manifest)
	}
	return c.send("PUT", repo+"/manifests/"+tag, manifest)
}

// push pushes an image and returns its manifest.
func (c client) push(repo, tag string, blobs ...string) string {
	c.t.Helper()
	for _, blob := range blobs {
		c.pushBlob(repo, blob)
	}
	c.put(repo, tag, imageOf(blobs...)).want(201)
	return imageOf(blobs...)
}

func (c client) get(repo, ref string) response { return c.send("GET", repo+"/manifests/"+ref, "") }

// complete reports whether a manifest exists. It fails the test if that lacks any of its content.
func (c client) complete(repo, ref string) bool {
	c.t.Helper()
	res := c.get(repo, ref)
	if res.Code == http.StatusNotFound {
		return false
	}
	doc, err := parseManifest("", res.want(200).Body.Bytes())
	if err != nil {
		c.t.Fatal(err)
	}
	for _, blob := range doc.blobs {
		if got := c.send("GET", fmt.Sprint(repo, "/blobs/", blob.digest), "").want(200).Body.String(); sum(got) != blob.digest.String() {
			c.t.Fatalf("blob %s of %s has other content", blob.digest, ref)
		}
	}
	for _, child := range doc.children {
		if !c.complete(repo, child.digest.String()) {
			c.t.Fatalf("index %s lacks %s", ref, child.digest)
		}
	}
	return true
}
