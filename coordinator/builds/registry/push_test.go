package registry

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// pattern returns text whose bytes depend on their position.
func pattern(size int) string { return strings.Repeat("0123456789abc", size/13+1)[:size] }

func TestChunksAndRangesCrossParts(t *testing.T) {
	b := newBed(t)
	data := pattern(2*partSize + 100)
	at := b.member.startUpload(web)
	b.member.send("PATCH", at, data[:10], "Content-Range", "0-9").want(202)
	b.member.send("PATCH", at, data[:10], "Content-Range", "0-9").want(416, "expected 10-END")
	b.member.send("PATCH", at, data[10:15], "Content-Range", "10-19").want(400, "has 5 bytes")
	b.member.send("PATCH", at, data[10:10+partSize]).want(202)
	if got := b.member.send("GET", at, "").want(204).Header().Get("Range"); got != fmt.Sprint("0-", partSize+9) {
		t.Errorf("the upload has the range %s", got)
	}
	b.admin.send("PATCH", at, "another caller").want(404)
	b.member.send("PUT", at+"?digest="+sum(data), data[10+partSize:]).want(201)

	for header, want := range map[string]string{
		"bytes=5-14": data[5:15], "bytes=-150": data[len(data)-150:], fmt.Sprintf("bytes=%d-", partSize): data[partSize:],
	} {
		if got := b.viewer.send("GET", web+"/blobs/"+sum(data), "", "Range", header).want(206).Body.String(); got != want {
			t.Errorf("%s: got %d other bytes", header, len(got))
		}
	}
	b.viewer.send("GET", web+"/blobs/"+sum(data), "", "Range", fmt.Sprintf("bytes=%d-", len(data))).want(416)
	if parts := b.keys("/data/"); len(parts) != 4 {
		t.Errorf("the blob should be its uploaded parts, not %q", parts)
	}
}

func TestRefusals(t *testing.T) {
	b := newBed(t)
	at := b.member.send("PATCH", b.member.startUpload(web), "actual").want(202).location()
	b.member.send("PUT", at+"?digest="+sum("claimed"), "").want(400, "DIGEST_INVALID", sum("actual"), sum("claimed"))
	if left := append(b.keys("/data/"), b.keys("/blobs/")...); len(left) != 0 {
		t.Errorf("a wrong digest left %q", left)
	}
	b.member.pushBlob(web, "config")
	image := imageOf("config")
	b.member.put(web, "v1", imageOf("config", "absent")).want(400, "MANIFEST_BLOB_UNKNOWN", sum("absent"))
	b.member.put(web, "v1", indexOf(oci.MediaTypeImageManifest, image)).want(400, "MANIFEST_BLOB_UNKNOWN", sum(image))
	b.member.put(web, "v1", strings.Replace(image, `"size":6`, `"size":7`, 1)).want(400, "size of 7 bytes, but it has 6")
	b.member.put(web, "v1", image+strings.Repeat(" ", maxManifest)).want(413, "limit of 4 MiB")
	b.member.put(web, sum("other"), image).want(400, "DIGEST_INVALID")
	b.member.put(web, "v1", `{"schemaVersion":1}`).want(400, "schema 2")
	b.member.put(web, "..", image).want(400, "invalid tag")
	b.member.put("shop/../bank", "v1", image).want(400, "NAME_INVALID")
	b.member.send("GET", web+"/blobs/uploads/..", "").want(404)
	b.member.send("GET", web+"/tags/list", "").want(404, "NAME_UNKNOWN")

	// BuildKit's registry cache lists layers in an index.
	b.member.put(web, "cache", indexOf(oci.MediaTypeImageLayerGzip, "config")).want(201)

	b.bucket.Down(true)
	b.member.get(web, "cache").want(503, "cannot use its bucket")
}

func TestInterruptedLayerLeavesNothing(t *testing.T) {
	b := newBed(t)
	at := b.member.startUpload(web)
	broken := io.MultiReader(strings.NewReader(pattern(partSize+1)), iotest.ErrReader(io.ErrUnexpectedEOF))
	b.member.stream(t.Context(), "PATCH", at, broken).want(400, "interrupted")
	if left := b.keys("/data/"); len(left) != 0 {
		t.Errorf("left %q", left)
	}
	b.member.send("PUT", at+"?digest="+sum("again"), "again").want(201)
}

// The bucket fails from each of a push's requests on, as it does for a coordinator that stops there.
func TestInterruptedPushLeavesNoPartialImage(t *testing.T) {
	for limit, succeeded := int64(0), false; !succeeded; limit++ {
		synctest.Test(t, func(t *testing.T) {
			b := newBed(t)
			var calls atomic.Int64
			b.bucket.setHook(func(context.Context, string) error {
				if calls.Add(1) > limit {
					return ci.Errorf(ci.Unavailable, "down")
				}
				return nil
			})
			if at := b.member.send("POST", web+"/blobs/uploads/", "").location(); at != "" {
				b.member.send("PATCH", at, "config")
				b.member.send("PUT", at+"?digest="+sum("config"), "")
			}
			acknowledged := b.member.put(web, "v1", imageOf("config")).Code == 201
			succeeded = calls.Load() <= limit
			b.bucket.setHook(nil)
			if exists := b.viewer.complete(web, "v1"); acknowledged && !exists {
				t.Fatalf("limit %d: the acknowledged image is missing", limit)
			}
			b.member.send("DELETE", web+"/manifests/v1", "")
			time.Sleep(DefaultRetention + markInterval)
			b.collect(false)
			if left := b.keys("/images/"); len(left) > 1 || len(left) == 1 && !strings.HasSuffix(left[0], keyEpoch) {
				t.Errorf("limit %d: left %q", limit, left)
			}
		})
	}
}

func TestCancellationCannotDamageACommittedBlob(t *testing.T) {
	b := newBed(t)
	at := b.member.send("PATCH", b.member.startUpload(web), "shared").want(202).location()
	b.bucket.setHook(func(_ context.Context, key string) error {
		if strings.HasSuffix(key, "_end") { // the cancellation has read the upload
			b.bucket.setHook(nil)
			b.member.send("PUT", at+"?digest="+sum("shared"), "").want(201)
		}
		return nil
	})
	b.member.send("DELETE", at, "").want(404)
	b.admin.pushBlob(web, "shared")
	b.viewer.send("GET", web+"/blobs/"+sum("shared"), "").want(200, "shared")
	if parts := b.keys("/data/"); len(parts) != 1 {
		t.Errorf("the blob is stored as %q", parts)
	}
}

func TestServerTimeoutsDoNotCutALayer(t *testing.T) {
	b := newBed(t)
	at := b.member.startUpload(web)
	w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
	r := httptest.NewRequest("PATCH", at, strings.NewReader(pattern(2*partSize+1)))
	r.SetBasicAuth("any", "member@shop")
	b.nodes[0].UserHandler().ServeHTTP(w, r)
	if w.Code != http.StatusAccepted || w.reads < 3 || w.writes < 3 {
		t.Errorf("status %d after %d read and %d write deadlines for 3 parts", w.Code, w.reads, w.writes)
	}
}

type deadlineRecorder struct {
	*httptest.ResponseRecorder
	reads, writes int
}

func (d *deadlineRecorder) SetReadDeadline(time.Time) error  { d.reads++; return nil }
func (d *deadlineRecorder) SetWriteDeadline(time.Time) error { d.writes++; return nil }

func TestTagsArePaged(t *testing.T) {
	b := newBed(t)
	image := b.admin.push(web, "b", "config")
	b.member.put(web, "a", image).want(201)
	b.member.put(web, "c", image).want(201)
	b.member.put(web+"/tags", "nested", image).want(201)
	link := b.viewer.send("GET", web+"/tags/list?n=2", "").want(200, `["a","b"]`).Header().Get("Link")
	next, _, _ := strings.Cut(strings.TrimPrefix(link, "<"), ">")
	if last := b.viewer.send("GET", next, "").want(200, `["c"]`); last.Header().Get("Link") != "" {
		t.Errorf("the last page links to %s", last.Header().Get("Link"))
	}
	b.viewer.send("GET", web+"/tags/list?n=-1", "").want(400)
	b.viewer.send("GET", "_catalog?last=shop/web", "").want(200, `["shop/web/tags"]`)
}

func TestDeletionKeepsWhatIsInUse(t *testing.T) {
	b := newBed(t)
	child := b.member.push(web, "", "config")
	index := indexOf(oci.MediaTypeImageManifest, child)
	b.member.put(web, "v1", index).want(201)
	released := b.member.push(web, "v2", "released")
	b.release("shop", "web", "ci.example.com/shop/web:v2@"+sum(released))

	b.admin.send("DELETE", web+"/manifests/"+sum(released), "").want(409, "release web/r1")
	b.admin.send("DELETE", web+"/manifests/"+sum(child), "").want(409, "part of the index")
	b.admin.send("DELETE", web+"/blobs/"+sum("config"), "").want(409, "part of shop/web@")
	images, err := b.nodes[0].Images(t.Context(), b.shop(), "web")
	if err != nil || len(images) != 2 || fmt.Sprint(images[0].Releases, images[1].Tags) != "[web/r1] [v1]" ||
		images[1].Size != int64(len(index+child+"config")) {
		t.Errorf("listed %+v: %v", images, err)
	}

	b.member.send("DELETE", web+"/manifests/"+sum(index), "").want(202)
	b.viewer.send("GET", web+"/tags/list", "").want(200, `["v2"]`)
	b.member.put(web, "v1", index).want(201)
	if !b.viewer.complete(web, "v1") {
		t.Error("a deleted image cannot be pushed again")
	}
}

func TestQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		b.do(&state.SetImageQuota{Tenant: "shop", Bytes: partSize * 3 / 2})
		b.member.send("PATCH", b.member.startUpload(web), pattern(2*partSize)).
			want(403, "DENIED", "image quota of tenant shop", "12MiB", "image rm NAME@DIGEST", "only a tag frees nothing")
		if left := b.keys("/data/"); len(left) != 0 {
			t.Errorf("a refused layer left %q", left)
		}

		unfinished := b.member.send("PATCH", b.member.startUpload(web), pattern(partSize)).want(202).location()
		time.Sleep(measureInterval)
		for range b.nodes {
			b.member.send("POST", web+"/blobs/uploads/?digest="+sum(""), pattern(partSize)).want(403)
		}
		fork, _ := b.attempt(ci.TrustUntrusted)
		fork.pushBlob(web, pattern(partSize*5/8))
		fork.send("PATCH", fork.startUpload(web), pattern(partSize)).want(403, "fork pull requests")
		b.user("member", "bank").pushBlob("bank/web", pattern(partSize))

		b.member.send("DELETE", unfinished, "").want(204)
		b.member.pushBlob(web, pattern(partSize))
	})
}

func TestBusyTenantIsNotStuckAtItsQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		b.do(&state.SetImageQuota{Tenant: "shop", Bytes: 50_000})
		for i := range 30 {
			step, finish := b.attempt(ci.TrustMember)
			step.push(web, "cache-member", fmt.Sprint(i, pattern(10_000)))
			finish()
			time.Sleep(5 * time.Minute)
		}
	})
}
