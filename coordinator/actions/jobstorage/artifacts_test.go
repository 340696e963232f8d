package jobstorage

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

func (c client) create(request object) string {
	c.t.Helper()
	return c.field(c.call("ArtifactService/CreateArtifact", request), "signed_upload_url")
}

func (c client) finalize(name, content string) *httptest.ResponseRecorder {
	hash := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(content)))
	return c.call("ArtifactService/FinalizeArtifact", object{"name": name, "size": fmt.Sprint(len(content)), "hash": hash})
}

func (c client) upload(request object, content string) (id string) {
	c.t.Helper()
	c.want(c.send("PUT", c.create(request), content), 201, "")
	return c.field(c.finalize(request["name"].(string), content), "artifact_id")
}

func (c client) download(name string) *httptest.ResponseRecorder {
	c.t.Helper()
	return c.send("GET", c.field(c.call("ArtifactService/GetSignedArtifactURL", object{"name": name}), "signed_url"), "")
}

// wantListed compares the listed artifacts, as NAME=CONTENT.
func (c client) wantListed(filter object, want string) {
	c.t.Helper()
	var list struct{ Artifacts []struct{ Name string } }
	if err := json.Unmarshal(c.want(c.call("ArtifactService/ListArtifacts", filter), 200, "").Body.Bytes(), &list); err != nil {
		c.t.Fatal(err)
	}
	var got []string
	for _, a := range list.Artifacts {
		got = append(got, a.Name+"="+c.download(a.Name).Body.String())
	}
	if strings.Join(got, " ") != want {
		c.t.Errorf("listed %q, want %q", got, want)
	}
}

func TestArtifactBlocksArriveInAnyOrder(t *testing.T) {
	t.Parallel()
	job := newBed(t).job(ci.Run{})
	upload := job.create(object{"name": "dist", "version": 4, "a_later_field": true})
	for _, block := range []string{"c=3", "a=lost", "..%2Fb=2", "a=1", "unused=x"} {
		id, content, _ := strings.Cut(block, "=")
		job.want(job.send("PUT", upload+"&comp=block&blockid="+id, content), 201, "")
	}
	commit := func(blocks string) *httptest.ResponseRecorder {
		return job.send("PUT", upload+"&comp=blocklist", `<?xml version="1.0" encoding="UTF-8"?><BlockList>`+blocks+`</BlockList>`)
	}
	job.want(job.finalize("dist", "123"), 400, "no content yet")
	job.want(commit("<Latest>z</Latest>"), 400, "was not uploaded")
	job.want(commit("<Latest>a</Latest><Latest>a</Latest>"), 400, "listed twice")
	job.want(commit("<Latest>a</Latest><Uncommitted>../b</Uncommitted><Latest>c</Latest>"), 201, "")
	job.wantListed(object{}, "")
	id := job.field(job.finalize("dist", "123"), "artifact_id")
	job.want(job.finalize("dist", "123"), 200, id)
	job.want(job.send("PUT", upload, "changed"), 404, "no such upload")
	job.wantListed(object{"id_filter": id}, "dist=123")
	if keys := job.bucket.Keys(); len(keys) != 2 || !strings.HasSuffix(keys[0], string(job.runID)+"/one/1-1/artifacts/dist.zip") {
		t.Errorf("the bucket has %v", keys)
	}

	job.want(job.send("PUT", job.create(object{"name": "broken"}), "abc"), 201, "")
	job.want(job.finalize("broken", "abd"), 400, "damaged")
	if keys := job.bucket.Keys(); len(keys) != 2 {
		t.Errorf("the bucket has %v", keys)
	}
	if _, err := job.bucket.Put(t.Context(), job.keys("dist.zip")[0], strings.NewReader("124"), 3, objectstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if w := job.download("dist"); w.Body.Len() == 3 {
		t.Errorf("the job received the changed artifact %s", w.Body)
	}
}

func TestArtifactNames(t *testing.T) {
	t.Parallel()
	job := newBed(t).job(ci.Run{})
	for _, name := range []string{"", "..", "../../status.json", "a\nb", `a\b`, strings.Repeat("n", 201)} {
		job.want(job.call("ArtifactService/CreateArtifact", object{"name": name}), 400, "is not the name of an artifact")
	}
	job.upload(object{"name": "ré sumé+1.xlsx", "mime_type": "application/vnd.unknown"}, "raw")
	if h := job.download("ré sumé+1.xlsx").Header(); h.Get("Content-Type") != "application/vnd.unknown" ||
		h.Get("Content-Disposition") != "attachment; filename*=UTF-8''r%C3%A9%20sum%C3%A9%2B1.xlsx" {
		t.Errorf("headers: %v", h)
	}
	job.upload(object{"name": "x", "mime_type": zipType}, "")
	job.want(job.call("ArtifactService/CreateArtifact", object{"name": "x.zip", "mime_type": zipType}), 409, "already exists")
	job.wantListed(object{"name_filter": "x"}, "x=")
	w := job.want(job.send("POST", "/_apis/pipelines/workflows/1/artifacts", "{}"), 410, "use v4 or later")
	if w.Header().Get("Slipway-Error") == "" {
		t.Error("the client of v3 prints only headers")
	}
}

func TestArtifactsOfARun(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	run := b.run(ci.Run{})
	one, two, stranger := b.start(run, "one"), b.start(run, "two"), b.job(ci.Run{})
	racing := two.create(object{"name": "dist"})
	id := one.upload(object{"name": "dist"}, "1")
	one.upload(object{"name": "logs"}, "2")
	b.want(two.send("PUT", racing, "late"), 201, "")
	b.want(two.finalize("dist", "late"), 409, "already exists")
	b.want(two.call("ArtifactService/CreateArtifact", object{"name": "dist"}), 409, "overwrite: true")
	two.wantListed(object{}, "logs=2 dist=1")

	stranger.wantListed(object{"workflow_run_backend_id": run}, "")
	b.want(stranger.send("GET", blobs+"artifacts/"+id, ""), 404, "no artifact")
	b.want(stranger.call("ArtifactService/DeleteArtifact", object{"workflow_run_backend_id": run, "name": "dist"}), 404, "no artifact")

	// A retried job uploads the same name again, and the earlier attempt keeps its file.
	one.lose()
	one = b.start(run, "one")
	one.upload(object{"name": "dist"}, "3")
	two.wantListed(object{}, "dist=3 logs=2")
	two.wantListed(object{"id_filter": id}, "")
	if keys := b.keys("dist.zip"); len(keys) != 2 {
		t.Errorf("the bucket has %v", keys)
	}

	// overwrite: true
	b.want(two.call("ArtifactService/DeleteArtifact", object{"name": "dist"}), 200, "artifact_id")
	two.wantListed(object{}, "logs=2")
	two.upload(object{"name": "dist"}, "4")
	one.wantListed(object{"nameFilter": "dist"}, "dist=4")
	if keys := b.keys("dist.zip"); len(keys) != 1 {
		t.Errorf("the bucket has %v", keys)
	}
}

func TestArtifactRetention(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		job := newBed(t).job(ci.Run{})
		job.want(job.call("ArtifactService/CreateArtifact", object{"name": "a", "expires_at": time.Now()}), 400, "retention-days")
		job.upload(object{"name": "a", "expires_at": time.Now().Add(24 * time.Hour)}, "1")
		job.upload(object{"name": "b"}, "2")
		job.wantListed(object{}, "b=2 a=1")
		time.Sleep(24 * time.Hour)
		job.wantListed(object{}, "b=2")
	})
}

// slowPuts delays each write, so that concurrent requests read before either has written.
type slowPuts struct{ *objectstoretest.Fake }

func (b slowPuts) Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (string, error) {
	time.Sleep(time.Second)
	return b.Fake.Put(ctx, key, r, size, opt)
}

func TestConcurrentUploadsOfOneName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		b.service.cfg.Bucket = slowPuts{b.bucket}
		run := b.run(ci.Run{})
		jobs, codes := []client{b.start(run, "one"), b.start(run, "two")}, make(chan int)
		for _, job := range jobs {
			b.want(job.send("PUT", job.create(object{"name": "dist"}), "x"), 201, "")
		}
		for _, job := range jobs {
			go func() { codes <- job.finalize("dist", "x").Code }()
		}
		if first, second := <-codes, <-codes; first != 409 && second != 409 {
			t.Errorf("the uploads ended with %d and %d", first, second)
		}
	})
}
