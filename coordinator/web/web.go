// Package web serves the web UI: a single-page application that calls the public API.
// Its source is in ui. The build output in dist is committed, so that Go alone builds
// the binary; `make ui` rebuilds it.
package web

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"
)

//go:embed dist
var dist embed.FS

// policy allows only the embedded scripts and styles and calls to this origin. Trusted
// Types make the browser refuse any string that a script passes to an HTML sink.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
	"base-uri 'none'; form-action 'self'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// manifestPage posts the manifest of a GitHub App to a server that the administrator names, so only its forms may leave the origin.
const manifestPage = "/admin/github"

var manifestPolicy = strings.Replace(policy, "form-action 'self'", "form-action 'self' https: http://localhost:* http://127.0.0.1:*", 1)

// contentTypes does not depend on the host's MIME tables, as package mime does.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".svg":  "image/svg+xml",
	".txt":  "text/plain; charset=utf-8",
	".md":   "text/plain; charset=utf-8", // a browser would download text/markdown
	".json": "application/json",
	".png":  "image/png",
}

// asset is an embedded file.
type asset struct {
	contentType, etag string
	plain, gzipped    []byte
}

// lazyAsset returns a function that reads and compresses a file when it is first called.
func lazyAsset(name string, read func(name string) ([]byte, error)) func() (*asset, error) {
	return sync.OnceValues(func() (*asset, error) {
		plain, err := read(name)
		if err != nil {
			return nil, err
		}
		return newAsset(name, plain)
	})
}

func newAsset(name string, plain []byte) (*asset, error) {
	var gzipped bytes.Buffer
	z := gzip.NewWriter(&gzipped)
	if _, err := z.Write(plain); err != nil {
		return nil, err
	}
	if err := z.Close(); err != nil {
		return nil, err
	}
	sum := sha256.Sum256(plain)
	return &asset{contentTypes[path.Ext(name)], fmt.Sprintf(`W/"%x"`, sum[:12]), plain, gzipped.Bytes()}, nil
}

// Handler serves the embedded files and the manual, and the application's page for every other path
// that a browser navigates to, so that a new page needs no change here. Any other
// request gets 404, which is what an RPC client expects of an unknown procedure.
func Handler() http.Handler {
	assets := manualAssets()
	err := fs.WalkDir(dist, "dist", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			assets[strings.TrimPrefix(name, "dist")] = lazyAsset(name, dist.ReadFile)
		}
		return err
	})
	if err != nil {
		panic("cannot list the embedded UI: " + err.Error())
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		get, hashed := assets[r.URL.Path], strings.HasPrefix(r.URL.Path, "/assets/")
		if r.URL.Path == searchPath {
			get = func() (*asset, error) { return searchManual(r.URL.Query().Get("q")) }
		}
		if get == nil && !hashed && (r.URL.Path == "/" || strings.Contains(r.Header.Get("Accept"), "text/html")) {
			get = assets["/index.html"]
		}
		if get == nil || r.Method != http.MethodGet && r.Method != http.MethodHead {
			http.NotFound(w, r)
			return
		}
		a, err := get()
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		a.serve(w, r, hashed)
	})
}

func (a *asset) serve(w http.ResponseWriter, r *http.Request, hashed bool) {
	h := w.Header()
	h.Set("Content-Security-Policy", policy)
	if r.URL.Path == manifestPage {
		h.Set("Content-Security-Policy", manifestPolicy)
	}
	if strings.HasPrefix(r.URL.Path, manualPath) && a.contentType == contentTypes[".svg"] {
		h.Set("Content-Security-Policy", diagramPolicy)
	}
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Content-Type", a.contentType)
	h.Set("ETag", a.etag)
	h.Set("Vary", "Accept-Encoding")
	h.Set("Cache-Control", "no-cache")
	if hashed {
		h.Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	body := a.plain
	if acceptsGzip(r.Header.Get("Accept-Encoding")) {
		h.Set("Content-Encoding", "gzip")
		body = a.gzipped
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
}

func acceptsGzip(header string) bool {
	for coding := range strings.SplitSeq(header, ",") {
		name, weight, weighted := strings.Cut(strings.ReplaceAll(coding, " ", ""), ";q=")
		if name == "gzip" {
			q, err := strconv.ParseFloat(weight, 64)
			return !weighted || err == nil && q > 0
		}
	}
	return false
}
