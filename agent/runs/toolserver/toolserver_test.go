package toolserver

import (
	"crypto/ed25519"
	"crypto/sha256"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/toolstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

func TestHTTP(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	bucket.Down(true) // no tool may notice
	cfg := Config{Store: toolstore.Config{Dir: t.TempDir(), Bucket: func() objectstore.Bucket { return bucket }}, Sockets: t.TempDir(), Token: "t"}
	for _, tool := range []string{"turbo", "nx", "gradle", "go"} {
		seed := sha256.Sum256([]byte(tool))
		scope := ci.ToolCacheScope{Trust: "member", PublicKey: ed25519.NewKeyFromSeed(seed[:]).Public().(ed25519.PublicKey)}
		cfg.Grants = append(cfg.Grants, ci.ToolCacheGrant{Tool: tool, Read: []ci.ToolCacheScope{scope}, Write: scope, Seed: seed[:]})
	}
	s, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for _, c := range []struct {
		name, method, path string
		size               int64
		status             int
		tagAndBody         string
	}{
		{"a miss", "GET", "/t/turbo/v8/artifacts/a", 0, 404, ""},
		{"an upload", "PUT", "/t/turbo/v8/artifacts/a?slug=x", 4, 200, ""},
		{"a hit with its signature", "GET", "/t/turbo/v8/artifacts/a", 0, 200, "tagbody"},
		{"a check", "HEAD", "/t/turbo/v8/artifacts/a", 0, 200, "tag"},
		{"a wrong token", "GET", "/u/turbo/v8/artifacts/a", 0, 401, ""},
		{"another tool's entry", "GET", "/t/nx/v8/artifacts/a", 0, 404, ""},
		{"a tool without a grant", "PUT", "/t/bazel/ac/a", 4, 404, ""},
		{"a tool without HTTP", "PUT", "/t/go/a", 4, 404, ""},
		{"an unknown size", "PUT", "/t/gradle/a", -1, 200, ""},
		{"too large", "PUT", "/t/gradle/a", toolstore.MaxEntry + 1, 413, ""},
		{"the earlier entry", "GET", "/t/gradle/a", 0, 200, "body"},
		{"too large for Nx", "PUT", "/t/nx/v1/cache/a", toolstore.MaxEntry + 1, 200, ""},
		{"cut short", "PUT", "/t/nx/v1/cache/a", 5, 200, ""},
		{"neither is stored", "GET", "/t/nx/v1/cache/a", 0, 404, ""},
	} {
		r := httptest.NewRequest(c.method, c.path, strings.NewReader("body"))
		r.ContentLength = c.size
		r.Header.Set("X-Artifact-Tag", "tag")
		w := httptest.NewRecorder()
		s.route(w, r)
		got := w.Header().Get("X-Artifact-Tag") + w.Body.String()
		if w.Code != c.status || (w.Code == 200 && got != c.tagAndBody) {
			t.Errorf("%s: got %d %q", c.name, w.Code, got)
		}
	}
	warnings := strings.Join(s.Finish(t.Context(), true).Warnings, "\n")
	if !strings.Contains(warnings, "nx: an entry is not stored") || !strings.Contains(warnings, "turbo: cannot upload: the bucket is unavailable") {
		t.Errorf("the warnings:\n%s", warnings)
	}
}
