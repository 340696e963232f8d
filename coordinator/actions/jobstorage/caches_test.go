package jobstorage

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

func (c client) saveCache(key, content string) {
	c.t.Helper()
	upload := c.field(c.call("CacheService/CreateCacheEntry", object{"key": key, "version": "v"}), "signed_upload_url")
	c.want(c.send("PUT", upload, content), 201, "")
	for range 2 { // a client repeats a request whose response is lost
		done := object{"key": key, "version": "v", "size_bytes": fmt.Sprint(len(content))}
		c.want(c.call("CacheService/FinalizeCacheEntryUpload", done), 200, `"ok":true`)
	}
}

// locate returns the matched key and its URL.
func (c client) locate(keys ...string) (key, url string) {
	c.t.Helper()
	w := c.call("CacheService/GetCacheEntryDownloadURL", object{"key": keys[0], "restoreKeys": keys[1:], "version": "v"})
	return c.field(w, "matched_key"), c.field(w, "signed_download_url")
}

// restore returns KEY=CONTENT, or "" for a miss.
func (c client) restore(keys ...string) string {
	c.t.Helper()
	key, url := c.locate(keys...)
	if key == "" {
		return ""
	}
	return key + "=" + c.want(c.send("GET", url, ""), 200, "").Body.String()
}

func TestCacheMatching(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		job := newBed(t).job(ci.Run{})
		long := strings.Repeat("é/", 200)
		for i, key := range []string{"Go-Linux", "Go-Linux-b", "Go-Linux-a", "go_x", long + "1", long + "2"} {
			job.saveCache(key, fmt.Sprint(i))
			time.Sleep(time.Second)
		}
		for keys, want := range map[string]string{
			"Go-Linux":           "Go-Linux=0", // the key itself before a newer, longer one
			"go-linux":           "Go-Linux=0", // case does not matter, and is preserved
			"Go-Linux-":          "Go-Linux-a=2",
			"none,Go-Linux":      "Go-Linux=0",
			"none,Go-Linux-b,Go": "Go-Linux-b=1",
			"go_":                "go_x=3",
			"Go-Linux_":          "",
			"Linux":              "",
			long + "1":           long + "1=4",
			long:                 long + "2=5",
			long + "3":           "",
		} {
			if got := job.restore(strings.Split(keys, ",")...); got != want {
				t.Errorf("%s: got %q, want %q", keys, got, want)
			}
		}
		job.want(job.call("CacheService/GetCacheEntryDownloadURL", object{"key": "Go-Linux", "version": "other"}), 200, `"ok":false`)
		job.want(job.call("CacheService/CreateCacheEntry", object{"key": "GO-LINUX", "version": "v"}), 409, "already_exists")
		job.want(job.call("CacheService/CreateCacheEntry", object{"key": strings.Repeat("k", 513), "version": "v"}), 400, "512")
		for _, key := range job.bucket.Keys() {
			name := key[strings.LastIndex(key, "/")+1:]
			if len(name+jobendpoint.CacheUseSuffix) > 240 || !strings.Contains(key, "/cache/member-") {
				t.Errorf("the bucket has %s", key)
			}
		}

		time.Sleep(2 * time.Hour)
		for range 2 {
			if got := job.restore("Go-Linux-"); got != "Go-Linux-a=2" || len(job.keys(jobendpoint.CacheUseSuffix)) != 1 {
				t.Errorf("got %q, and the bucket has %v", got, job.bucket.Keys())
			}
		}
	})
}

func TestCachesAreSeparate(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	source := func(repo, ref string) ci.Source { return ci.Source{Repo: "https://git.test/" + repo, Ref: ref} }
	runs := []ci.Run{
		{Source: source("a", "refs/pull/1/head"), Trust: ci.TrustUntrusted},
		{Source: source("a", "refs/pull/2/head"), Trust: ci.TrustUntrusted},
		{Source: source("a", "refs/heads/main")},
		{Source: source("a", "refs/heads/main"), Trust: ci.TrustProtected},
		{Source: source("a", "refs/heads/main"), Trust: ci.TrustProtected, Manual: []ci.ManualInput{{FreeText: true}}},
		{Source: source("b", "refs/heads/main"), Trust: ci.TrustProtected},
		{Source: source("a", "refs/heads/main"), Trust: ci.TrustProtected, Tenant: "bank"},
	}
	var urls []string
	for i, r := range runs {
		job := b.job(r)
		if got := job.restore("k"); got != "" {
			t.Errorf("run %d restores %s", i, got)
		}
		job.saveCache("k", fmt.Sprint(i))
		for _, other := range urls {
			if w := job.send("GET", other, ""); w.Code == 200 && w.Body.String() != fmt.Sprint(i) {
				t.Errorf("run %d downloads the cache of run %s", i, w.Body)
			}
		}
		_, url := job.locate("k")
		urls = append(urls, url)
	}
	for i, r := range runs {
		if got := b.job(r).restore("k"); got != fmt.Sprint("k=", i) {
			t.Errorf("a later run like %d restores %q", i, got)
		}
	}
	if got := b.job(ci.Run{Source: source("a.git", "refs/heads/main")}).restore("k"); got != "k=2" {
		t.Errorf("another spelling of the repository restores %q", got)
	}
}

func TestBranchesReadProtectedCaches(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	job := func(trust ci.Trust) client {
		return b.job(ci.Run{Source: ci.Source{Repo: "https://git.test/a"}, Trust: trust, Trigger: &ci.Trigger{Event: ci.OnPush}})
	}
	job(ci.TrustProtected).saveCache("k", "main")
	if got := job(ci.TrustMember).restore("k"); got != "k=main" {
		t.Errorf("a new branch restores %q", got)
	}
	job(ci.TrustMember).saveCache("k", "topic")
	for trust, want := range map[ci.Trust]string{ci.TrustProtected: "k=main", ci.TrustMember: "k=topic", ci.TrustUntrusted: ""} {
		if got := job(trust).restore("k"); got != want {
			t.Errorf("a %s run restores %q, want %q", trust, got, want)
		}
	}
}

func TestCachesAreScopedByRef(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	const url = "https://git.test/a"
	b.must(&state.LinkRepo{Repo: ci.Repo{ID: "link", Tenant: "shop", Name: url, URL: url, DefaultBranch: "main"}})
	push := func(ref string, trust ci.Trust) ci.Run {
		return ci.Run{Source: ci.Source{Repo: url, Ref: "refs/" + ref}, Trust: trust, Trigger: &ci.Trigger{Repo: "link", Event: ci.OnPush}}
	}
	pull := func(number int, head, base string, trust ci.Trust) ci.Run {
		r := push(fmt.Sprintf("pull/%d/head", number), trust)
		r.Trigger.PullRequest, r.Trigger.BaseBranch = number, base
		r.Actions = &ci.ActionsRun{Payload: fmt.Sprintf(`{"pull_request": {"head": {"ref": %q}}}`, head)}
		return r
	}
	runs := []struct {
		name     string
		run      ci.Run
		restores []string // in the order of the search
	}{
		{"main", push("heads/main", ci.TrustProtected), []string{"main"}},
		{"release", push("heads/release", ci.TrustProtected), []string{"release", "main"}},
		{"first", push("heads/first", ci.TrustMember), []string{"first", "main"}},
		{"second", push("heads/second", ci.TrustMember), []string{"second", "main"}},
		{"v1", push("tags/v1", ci.TrustProtected), []string{"v1", "main"}},
		{"v2", push("tags/v2", ci.TrustProtected), []string{"v2", "main"}},
		{"stacked", pull(1, "second", "first", ci.TrustMember), []string{"stacked", "second", "first", "main"}},
		{"backport", pull(2, "fix", "release", ci.TrustMember), []string{"backport", "release", "main"}},
		{"fork", pull(3, "first", "main", ci.TrustUntrusted), []string{"fork"}},
		{"submitted", ci.Run{Source: ci.Source{Repo: url, Ref: "refs/heads/main"}}, []string{"submitted"}},
	}
	downloads := map[string]string{}
	for _, c := range runs {
		job := b.job(c.run)
		job.saveCache(c.name, c.name)
		_, downloads[c.name] = job.locate(c.name)
	}
	for _, c := range runs {
		job := b.job(c.run)
		for _, other := range runs {
			restored := job.restore(other.name) == other.name+"="+other.name
			downloaded := job.send("GET", downloads[other.name], "").Code == 200
			want := slices.Contains(c.restores, other.name)
			if restored != want || downloaded != want {
				t.Errorf("%s restores the cache of %s: %v, and by its URL: %v", c.name, other.name, restored, downloaded)
			}
		}
		for i, nearest := range c.restores {
			keys := slices.Clone(c.restores[i:])
			slices.Reverse(keys)
			got, _ := job.locate(keys...)
			if got != nearest {
				t.Errorf("of %v, %s restores %q, want %q", keys, c.name, got, nearest)
			}
		}
	}
}

func TestJobOfAnEnvironmentRestoresNoUnapprovedCache(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	c := b.job(ci.Run{Trust: ci.TrustProtected})
	c.saveCache("k", "unapproved")
	r := *b.store.View().Run(c.runID)
	job := jobrouter.Job{Run: &r, Step: r.Workflow.Step(c.step), Attempt: r.Step(c.step).Last()}
	for environment, want := range map[string]bool{"": true, "prod": false} {
		r.Steps = []*ci.StepRun{{ID: c.step, Environment: environment, Promotion: "p"}}
		hit, err := b.service.session(job).findCache(t.Context(), []string{"k"}, "v")
		if err != nil || (hit != nil) != want {
			t.Errorf("a job of the environment %q finds %v, %v", environment, hit, err)
		}
	}
}

func TestFirstConcurrentCacheWins(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	first, second := b.job(ci.Run{}), b.job(ci.Run{})
	upload := b.field(second.call("CacheService/CreateCacheEntry", object{"key": "k", "version": "v"}), "signed_upload_url")
	b.want(first.send("PUT", upload, "not its upload"), 404, "no such upload")
	first.saveCache("k", "first")
	b.want(second.send("PUT", upload, "second"), 201, "")
	b.want(second.call("CacheService/FinalizeCacheEntryUpload", object{"key": "k", "version": "v", "sizeBytes": 6}), 200, "true")
	if got := second.restore("k"); got != "k=first" {
		t.Errorf("got %q", got)
	}
}

func TestChangedCacheIsNeverDelivered(t *testing.T) {
	t.Parallel()
	job := newBed(t).job(ci.Run{})
	for _, header := range [][]string{nil, {"Range", "bytes=0-3"}} {
		job.saveCache("k", "good content")
		key := job.keys("/cache/")[0]
		changed := strings.Replace(job.content(key), "good", "evil", 1)
		if _, err := job.bucket.Put(t.Context(), key, strings.NewReader(changed), -1, objectstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		_, url := job.locate("k")
		if w := job.send("GET", url, "", header...); fmt.Sprint(w.Body.Len()) == w.Header().Get("Content-Length") {
			t.Errorf("the job received %q", w.Body)
		}
		if keys := job.bucket.Keys(); len(keys) != 0 {
			t.Errorf("the bucket still has %v", keys)
		}
	}
}

func TestCacheVersion1(t *testing.T) {
	t.Parallel()
	job := newBed(t).job(ci.Run{})
	const api = "/_apis/artifactcache/"
	lookup := api + "cache?version=v&keys=" + url.QueryEscape("none,k+")
	job.want(job.send("GET", lookup, ""), 204, "")
	job.want(job.send("POST", api+"caches", `{"key":"k+1","version":"v","cacheSize":2000000}`), 400, "the limit is 1")
	upload := api + "caches/" + job.field(job.send("POST", api+"caches", `{"key":"k+1","version":"v"}`), "cacheId")
	patch := func(span, content string, status int) {
		t.Helper()
		job.want(job.send("PATCH", upload, content, "Content-Range", "bytes "+span+"/*"), status, "")
	}
	patch("10-11", "ab", 204)
	patch("0-3", "0123", 204)
	job.want(job.send("POST", upload, `{"size":12}`), 400, "gap at byte 4")
	patch("4-9", "short", 400)
	patch("9-4", "456789", 400)
	patch("2000000-2000001", "ab", 400)
	patch("4-9", "456789", 204)
	job.want(job.send("GET", lookup, ""), 204, "")
	job.want(job.send("POST", upload, `{"size":13}`), 400, "has 12 bytes")
	job.want(job.send("POST", upload, `{"size":12}`), 204, "")
	job.want(job.send("POST", api+"caches", `{"key":"k+1","version":"v"}`), 409, "AlreadyExists")

	location := job.field(job.want(job.send("GET", lookup, ""), 200, `"cacheKey":"k+1"`), "archiveLocation")
	for span, want := range map[string]string{"0-": "0123456789ab", "3-4": "34", "11-99": "b", "12-": ""} {
		if w := job.send("GET", location, "", "Range", "bytes="+span); w.Body.String() != want || (w.Code == 206) != (want != "") {
			t.Errorf("bytes %s: %d %q", span, w.Code, w.Body)
		}
	}
	if got := job.restore("k"); got != "k+1=0123456789ab" || len(job.bucket.Keys()) != 1 {
		t.Errorf("version 2 restores %q from %v", got, job.bucket.Keys())
	}
}

func TestCacheInProtobuf(t *testing.T) {
	t.Parallel()
	job := newBed(t).job(ci.Run{})
	job.saveCache("key", "content")
	request := "\x0a\x00" + "\x12\x04none" + "\x1a\x01x" + "\x1a\x01k" + "\x22\x01v"
	w := job.send("POST", twirpPath+"CacheService/GetCacheEntryDownloadURL", request, "Content-Type", protobufType)
	job.want(job.want(w, 200, "\x08\x01"), 200, "\x1a\x03key")
	job.want(job.send("POST", twirpPath+"CacheService/CreateCacheEntry", "\x12\x09x", "Content-Type", protobufType), 400, "cannot read")
}

func TestAbandonedUploadsAreSwept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		job := newBed(t).job(ci.Run{})
		job.saveCache("done", "x")
		upload := job.field(job.call("CacheService/CreateCacheEntry", object{"key": "k", "version": "v"}), "signed_upload_url")
		job.want(job.send("PUT", upload+"&comp=block&blockid=a", "x"), 201, "")
		for _, step := range []struct {
			wait time.Duration
			left int
		}{{stagingLife / 2, 3}, {stagingLife, 1}} {
			ctx, cancel := context.WithTimeout(t.Context(), step.wait)
			_ = job.service.Sweep(ctx)
			if cancel(); len(job.bucket.Keys()) != step.left {
				t.Errorf("the bucket has %v, want %d keys", job.bucket.Keys(), step.left)
			}
		}
	})
}

func TestBudget(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	job := b.job(ci.Run{})
	upload := b.field(job.call("CacheService/CreateCacheEntry", object{"key": "k", "version": "v"}), "signed_upload_url")
	b.want(job.send("PUT", upload, strings.Repeat("x", testQuota+1)), 400, "the limit is 1")
	if err := b.service.budget.take(job.attempt, maxWritten-minCharge, time.Now()); err != nil {
		t.Fatal(err)
	}
	b.want(job.send("PUT", upload, "x"), 403, "has reached the limit")
	b.want(job.call("CacheService/CreateCacheEntry", object{"key": "k", "version": "v"}), 200, "has reached the limit")
	b.job(ci.Run{}).saveCache("k", "x")
}

func FuzzRange(f *testing.F) {
	f.Add("3-4", int64(4))
	f.Fuzz(func(t *testing.T, text string, size int64) {
		if start, length, ok := parseRange(text, max(size, 0)); ok && (start < 0 || length < 1 || start+length > size) {
			t.Errorf("%q of %d bytes: %d, %d", text, size, start, length)
		}
	})
}

// `slipway cache rm` finds a cache by the name of its object.
func TestCacheObjectsCanBeRemovedByKey(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	for _, key := range []string{"Linux-go_1.26", strings.Repeat("é/", 200)} {
		before := b.keys("/cache/")
		b.job(ci.Run{}).saveCache(key, "content")
		covered := func(name string) bool {
			object, ok := caches.ParseObject(name)
			return ok && object.CoveredBy(ci.CacheRemoval{Key: key, Trust: "member"})
		}
		if slices.ContainsFunc(before, covered) || !slices.ContainsFunc(b.keys("/cache/"), covered) {
			t.Errorf("a removal of %q does not cover exactly its object among %q", key, b.keys("/cache/"))
		}
	}
}

func TestCacheMode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		mode            string
		restores, saves bool
	}{{"read", true, false}, {"write", true, true}, {"write-only", false, true}, {"none", false, false}} {
		t.Run(c.mode, func(t *testing.T) {
			b := newBed(t)
			run := b.run(ci.Run{}, c.mode)
			other := b.start(run, "one")
			job := b.start(run, c.mode)
			other.saveCache("old", "text")
			_, download := other.locate("old")
			reads := []bool{
				job.restore("old") != "", job.send("GET", download, "").Code == 200,
				job.send("GET", "/_apis/artifactcache/cache?keys=old&version=v", "").Code == 200,
			}
			if slices.Contains(reads, !c.restores) {
				t.Errorf("restored by version 2, by URL and by version 1: %v", reads)
			}
			if c.saves {
				job.saveCache("new", "text")
			} else {
				request := object{"key": "new", "version": "v"}
				b.want(job.call("CacheService/CreateCacheEntry", request), 200, "cache write denied")
				b.want(job.send("POST", "/_apis/artifactcache/caches", `{"key": "new", "version": "v"}`), 403, "cache write denied")
				upload := b.field(other.call("CacheService/CreateCacheEntry", request), "signed_upload_url")
				b.want(job.send("PUT", upload, "text"), 404, "")
			}
			if saved := other.restore("new") != ""; saved != c.saves {
				t.Errorf("saved = %v", saved)
			}
		})
	}
}

func TestCacheNamesItsRepository(t *testing.T) {
	t.Parallel()
	job := newBed(t).job(ci.Run{Source: ci.Source{Repo: "https://user:password@git.test/a.git"}})
	job.saveCache("k", "content")
	labels := job.keys(caches.LabelOf(job.keys("-actions.")[0]))
	if len(labels) != 1 || job.content(labels[0]) != string(caches.RepoOf(nil, "https://git.test/a").Label()) {
		t.Errorf("the bucket has %v", job.bucket.Keys())
	}
}
