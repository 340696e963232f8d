package web

import (
	"compress/gzip"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

func request(t *testing.T, h http.Handler, method, path string, header ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(t.Context(), method, path, nil)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func TestRoutes(t *testing.T) {
	t.Parallel()
	h := Handler()
	for _, c := range []struct {
		method, path, accept string
		want                 int
	}{
		{http.MethodGet, "/", "*/*", http.StatusOK},
		{http.MethodHead, "/fleet", "text/html", http.StatusOK},
		{http.MethodGet, "/runs/r/steps/test.go", "text/html,*/*", http.StatusOK},
		{http.MethodGet, "/assets/gone.js", "text/html", http.StatusNotFound},
		{http.MethodGet, "/slipway.v1.Later/Get", "*/*", http.StatusNotFound},
		{http.MethodPost, "/slipway.v1.Later/Set", "text/html", http.StatusNotFound},
	} {
		w := request(t, h, c.method, c.path, "Accept", c.accept)
		if w.Code != c.want {
			t.Errorf("%s %s: status %d, want %d", c.method, c.path, w.Code, c.want)
		}
		if csp := w.Header().Get("Content-Security-Policy"); w.Code == http.StatusOK && (!strings.Contains(csp, "script-src 'self';") || strings.Contains(csp, "unsafe")) {
			t.Errorf("%s %s: policy %q", c.method, c.path, csp)
		}
	}
}

func TestCompressionAndCaching(t *testing.T) {
	t.Parallel()
	h := Handler()
	page := request(t, h, http.MethodGet, "/", "Accept-Encoding", "br, gzip;q=0")
	if got := page.Header(); got.Get("Cache-Control") != "no-cache" || got.Get("Content-Encoding") != "" {
		t.Errorf("page: %v", got)
	}
	if w := request(t, h, http.MethodGet, "/", "If-None-Match", page.Header().Get("ETag")); w.Code != http.StatusNotModified {
		t.Errorf("revalidation: status %d", w.Code)
	}
	scripts, compressed := regexp.MustCompile(`/assets/[^"]+\.js`).FindAllString(page.Body.String(), -1), 0
	for _, path := range scripts {
		w := request(t, h, http.MethodGet, path, "Accept-Encoding", "gzip, deflate")
		compressed += w.Body.Len()
		z, err := gzip.NewReader(w.Body)
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		text, err := io.ReadAll(z)
		if err != nil || string(text) != request(t, h, http.MethodGet, path).Body.String() || !strings.Contains(w.Header().Get("Cache-Control"), "immutable") {
			t.Errorf("%s: %v, %v", path, err, w.Header())
		}
	}
	if len(scripts) == 0 || compressed > 300_000 {
		t.Errorf("the first load has %d scripts with %d compressed bytes; the budget is 300 kB", len(scripts), compressed)
	}
}

func TestEveryFileHasAContentType(t *testing.T) {
	t.Parallel()
	h := Handler()
	err := fs.WalkDir(dist, "dist", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && request(t, h, http.MethodGet, strings.TrimPrefix(name, "dist")).Header().Get("Content-Type") == "" {
			t.Errorf("%s has no content type; add its extension to contentTypes", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
