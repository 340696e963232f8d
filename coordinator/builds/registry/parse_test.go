package registry

import (
	"path"
	"strings"
	"testing"

	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestCanonical(t *testing.T) {
	g := &Registry{cfg: Config{
		URLs:         func() []string { return []string{"https://ci.example.com", "http://127.0.0.1:7070", "https://hub"} },
		LocalAddress: "127.0.0.1:5000",
	}}
	for _, test := range []struct {
		tenant    ci.TenantID
		ref, want string
	}{
		{"shop", "ci.example.com/shop/web:v1", ci.RegistryHost + "/shop/web:v1"},
		{"shop", "CI.example.com:443/bank/web", ci.RegistryHost + "/bank/web"},
		{"shop", "localhost:7070/shop/web", ci.RegistryHost + "/shop/web"},
		{"default", "localhost:5000/team/web", ci.RegistryHost + "/default/team/web"},
		{"shop", "127.0.0.1:5000/web", "127.0.0.1:5000/web"},
		{"shop", "ci.example.com:5000/shop/web", "ci.example.com:5000/shop/web"},
		{"shop", "hub/web", "hub/web"},
		{"shop", "busybox", "busybox"},
	} {
		if got := g.Canonical(test.tenant, test.ref); got != test.want {
			t.Errorf("%s for %s: got %s, want %s", test.ref, test.tenant, got, test.want)
		}
	}
}

func FuzzRoute(f *testing.F) {
	for _, seed := range []string{"a/b/manifests/v1", "a/manifests/blobs/uploads", "a/../b/tags/list", "a/b/referrers/" + sum("")} {
		f.Add("/v2/" + seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		to, err := parseRoute(text)
		if err != nil || to.name == "" {
			return
		}
		ref, err := parseReference(to.last)
		if err != nil {
			return
		}
		key := manifestKey(to.name, ref.digest)
		if ref.tag != "" {
			key = tagKey(to.name, ref.tag, ci.TrustProtected)
			if got, _ := parseTagKey(key); got.repo != to.name || got.name != ref.tag {
				t.Errorf("%q reads as %+v", key, got)
			}
		} else if digestOf(path.Base(key)) != ref.digest {
			t.Errorf("%q does not read as %s", key, ref.digest)
		}
		if path.Clean(key) != key || strings.ContainsAny(key, "%?#\\ \n") {
			t.Errorf("%q has the unsafe key %q", text, key)
		}
	})
}

func FuzzManifest(f *testing.F) {
	f.Add("", imageOf("a", "b"))
	f.Add(oci.MediaTypeImageIndex, indexOf(dockerManifest, "a"))
	f.Add("text/html", signatureOf("a", "b"))
	f.Fuzz(func(t *testing.T, contentType, body string) {
		doc, err := parseManifest(contentType, []byte(body))
		if err != nil {
			return
		}
		// Garbage collection parses it again, with the stored type.
		if _, err := parseManifest(doc.mediaType, []byte(body)); err != nil || !isImage(doc.mediaType) && !isIndex(doc.mediaType) {
			t.Errorf("accepted as %q: %v", doc.mediaType, err)
		}
		for _, d := range doc.references() {
			if d.Validate() != nil {
				t.Errorf("accepted the digest %q", d)
			}
		}
	})
}

func FuzzRange(f *testing.F) {
	for _, seed := range []string{"", "bytes=3-8388700", "bytes=-1", "bytes=9-2", "bytes=1-9223372036854775807", "bytes=0-1,4-5"} {
		f.Add(seed, uint32(5), uint32(2*partSize))
	}
	f.Fuzz(func(t *testing.T, header string, first, second uint32) {
		c := content{Size: int64(first) + int64(second), Segments: []segment{{"a", int64(first)}, {"b", int64(second)}}}
		offset, n, _ := parseRange(header, c.Size)
		if offset < 0 || n < 0 || offset+n > c.Size {
			t.Fatalf("%q selects %d bytes from %d of %d", header, n, offset, c.Size)
		}
		for _, p := range c.parts(offset, n) {
			if n -= p.size; p.size <= 0 || p.offset < 0 || p.offset+p.size > partSize {
				t.Errorf("%q has the part %+v", header, p)
			}
		}
		if n != 0 {
			t.Errorf("the parts of %q miss %d bytes", header, n)
		}
	})
}
