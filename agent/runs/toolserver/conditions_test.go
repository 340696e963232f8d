package toolserver

import (
	"crypto/ed25519"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/toolstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
)

// startOnNewHost serves one tool, whose scope is the same for all callers.
func startOnNewHost(t *testing.T, bucket objectstore.Bucket, tool string, c caches.ToolContext) *Server {
	t.Helper()
	seed := make([]byte, ed25519.SeedSize)
	scope := ci.ToolCacheScope{Trust: "member", PublicKey: ed25519.NewKeyFromSeed(seed).Public().(ed25519.PublicKey)}
	s, err := Start(t.Context(), Config{
		Store:  toolstore.Config{Dir: t.TempDir(), Bucket: func() objectstore.Bucket { return bucket }},
		Grants: []ci.ToolCacheGrant{{Tool: tool, Read: []ci.ToolCacheScope{scope}, Write: scope, Seed: seed}}, Context: c, Sockets: t.TempDir(), Token: "t",
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func TestSharing(t *testing.T) {
	t.Parallel()
	plain := caches.ToolContext{Conditions: stepenv.Parts{"the image": "1"}}
	otherImage := caches.ToolContext{Conditions: stepenv.Parts{"the image": "2"}}
	secret := caches.ToolContext{Conditions: stepenv.Parts{"the image": "1", "secret KEY": "1"}}
	rotated := caches.ToolContext{Conditions: stepenv.Parts{"the image": "1", "secret KEY": "2"}}
	unshared := caches.ToolContext{Conditions: plain.Conditions, Unshared: "it deploys"}
	for _, c := range []struct {
		name             string
		writer, reader   caches.ToolContext
		result, compiled bool
		note             string
	}{
		{"equal conditions", plain, plain, true, true, ""},
		{"equal secrets", secret, secret, true, true, ""},
		{"another image", plain, otherImage, false, true, "the image differs"},
		{"the reader lacks a secret", secret, plain, false, false, "a secret that this step lacks"},
		{"the writer lacks a secret", plain, secret, false, true, "without secret KEY"},
		{"a rotated secret", secret, rotated, false, false, "secret KEY differs"},
		{"the reader shares nothing", plain, unshared, false, true, "it deploys"},
		{"the writer shares nothing", unshared, unshared, false, false, ""},
		{"an older coordinator", plain, caches.DecodeToolContext(nil), false, true, "older"},
	} {
		for tool, want := range map[string]bool{"gradle": c.result, "sccache": c.compiled} {
			bucket := objectstoretest.Memory()
			writer := startOnNewHost(t, bucket, tool, c.writer)
			writer.route(httptest.NewRecorder(), httptest.NewRequest("PUT", "/t/"+tool+"/a", strings.NewReader("body")))
			writer.Finish(t.Context(), true)
			reader := startOnNewHost(t, bucket, tool, c.reader)
			got := httptest.NewRecorder()
			reader.route(got, httptest.NewRequest("GET", "/t/"+tool+"/a", nil))
			notes := strings.Join(reader.Finish(t.Context(), true).Notes, "\n")
			explained := want || strings.Contains(notes, c.note)
			if (got.Body.String() == "body") != want || !explained {
				t.Errorf("%s, %s: got %d, and the notes %q", c.name, tool, got.Code, notes)
			}
		}
	}
}

func TestStepCannotClaimASecret(t *testing.T) {
	t.Parallel()
	secret := stepenv.Parts{"secret KEY": "1"}
	owner := newConditions(&caches.ToolContext{Conditions: secret}, nil, "")
	other := newConditions(&caches.ToolContext{}, secret, "")
	if owner.resultKey(toolstore.Key{}) == other.resultKey(toolstore.Key{}) {
		t.Error("both have the same entries")
	}
}

func TestReleasedGoEntries(t *testing.T) {
	t.Parallel()
	s := startOnNewHost(t, objectstoretest.Memory(), "go", caches.ToolContext{})
	for i, c := range []struct {
		name, content string
		hit           bool
	}{
		{"a package", "!<arch>\n__.PKGDEF ok  \t", true},
		{"a compiler's empty output", "", true},
		{"a list of source files", "./a.go\n", true},
		{"a test's inputs", "# test log\ngetenv HOME\n", false},
		{"a test's output", strings.Repeat("secret\n", 99_000) + "ok  \tshop\t0.1s\n", false},
		{"a coverage profile", "mode: set\n", false},
	} {
		key := toolstore.Key{byte(i)}
		err := s.sessions["go"].Put(key, strings.NewReader(c.content), int64(len(c.content)), nil)
		_, hit := findGo(t.Context(), s.sessions["go"], newConditions(s.attempt.Load(), nil, ""), key)
		if err != nil || hit != c.hit {
			t.Errorf("%s: hit %t, %v", c.name, hit, err)
		}
	}
}
