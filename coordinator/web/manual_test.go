package web

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/onboarding/manual"
)

func TestManualRoutes(t *testing.T) {
	t.Parallel()
	h := Handler()
	for name, tt := range map[string]struct{ path, accept, contentType, has string }{
		"a page in a browser":     {"/docs/ci/caches", "text/html", "text/html", `id="root"`},
		"its Markdown":            {"/docs/ci/caches.md", "text/html", "text/plain", "# Caches\n"},
		"the changelog":           {manualPath + "changelog.md", "*/*", "text/plain", "](operate/upgrade.md)"},
		"the table of contents":   {"/docs/contents.json", "*/*", "application/json", `{"name":"ci/caches","title":"Caches",`},
		"llms.txt below the docs": {"/docs/llms.txt", "*/*", "text/plain", "\n- [Caches](/docs/ci/caches.md): "},
		"a search":                {"/docs/search.json?q=secrets", "*/*", "application/json", `{"results":[{"name":"security/secrets",`},
		"an empty search":         {"/docs/search.json", "*/*", "application/json", `{"results":[]}`},
	} {
		w := request(t, h, http.MethodGet, tt.path, "Accept", tt.accept)
		if w.Code != http.StatusOK || !strings.HasPrefix(w.Header().Get("Content-Type"), tt.contentType) || !strings.Contains(w.Body.String(), tt.has) {
			t.Errorf("%s: status %d, %v, %.200s", name, w.Code, w.Header(), w.Body)
		}
	}
	for _, path := range []string{manualPath + "ci/none.md", "/docs/../CHANGELOG.md", "/docs/images"} {
		w := request(t, h, http.MethodGet, path)
		if w.Code != http.StatusNotFound {
			t.Errorf("%s: status %d", path, w.Code)
		}
	}
}

func TestLLMsTextLinksToEveryPage(t *testing.T) {
	t.Parallel()
	h := Handler()
	links := regexp.MustCompile(`]\((\S+)\)`).FindAllStringSubmatch(request(t, h, http.MethodGet, "/llms.txt").Body.String(), -1)
	want := len(manual.Names()) - 1 // all but the table of contents
	if len(links) != want {
		t.Errorf("got %d links, want %d", len(links), want)
	}
	for _, link := range links {
		w := request(t, h, http.MethodGet, link[1])
		if !strings.HasPrefix(w.Body.String(), "# ") {
			t.Errorf("%s: status %d, %.40q", link[1], w.Code, w.Body)
		}
	}
}

func TestManualImages(t *testing.T) {
	t.Parallel()
	h := Handler()
	for _, image := range manual.Images() {
		header := request(t, h, http.MethodGet, manualPath+image).Header()
		want := policy
		if strings.HasSuffix(image, ".svg") {
			want = diagramPolicy
		}
		if !strings.HasPrefix(header.Get("Content-Type"), "image/") || header.Get("Content-Security-Policy") != want {
			t.Errorf("%s: %v", image, header)
		}
	}
}
