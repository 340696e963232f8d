package jobtoken

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// wantGit runs git, and fails the test unless it succeeds, or fails with a text if that is set.
func wantGit(t *testing.T, work *forgetest.Clone, failure string, args ...string) {
	t.Helper()
	if out, err := work.TryGit(args...); (err != nil) != (failure != "") || !strings.Contains(out, failure) {
		t.Errorf("git %s: %v, want %q:\n%s", args, err, failure, out)
	}
}

func TestFetchOverHTTP(t *testing.T) {
	b := newBed(t)
	work := b.create("acme/api")
	b.create("public/lib")
	j := b.start("contents:read", byHand)
	wantGit(t, work, "", "fetch", j.url+"/acme/api", "main")
	wantGit(t, work, "", "fetch", j.url+"/_slipway/git/public/former", "main")
	wantGit(t, work, "limited to the run's repository", "ls-remote", j.url+"/acme/secret")
	wantGit(t, work, "limited to the run's repository", "ls-remote", j.url+"/_slipway/git/acme/api/wiki")
	wantGit(t, work, "needs contents: read", "ls-remote", b.start("", nil).url+"/acme/api")
	wantGit(t, work, "can only fetch", "push", b.start("contents:write", byHand).url+"/acme/api", "main:new")
	if _, response, _ := j.send("GET /api/v3/repos/acme/api"); !strings.Contains(response, `"default_branch":"main"`) {
		t.Errorf("the repository is %s", response)
	}
	if got := j.tarball("refs/heads/main"); got != "source/NAME" {
		t.Errorf("the tarball has %s", got)
	}
}

func (j job) tarball(ref string) string {
	_, response, _ := j.send("GET /tarball/" + ref)
	z, err := gzip.NewReader(strings.NewReader(response))
	if err != nil {
		j.Fatalf("%v: %s", err, response)
	}
	var names []string
	for archive := tar.NewReader(z); ; {
		h, err := archive.Next()
		if err != nil {
			return strings.Join(names, " ")
		}
		if h.Typeflag == tar.TypeReg {
			names = append(names, h.Name)
		}
	}
}

func TestPush(t *testing.T) {
	b := newBed(t)
	b.setAnswers(map[string]string{"GET /branches/team/stable": `{"protected":true}`})
	work, origin := b.create("acme/api"), b.start("contents:write", nil).url+"/acme/api"
	commit := work.Commit("Generate", map[string]string{"docs": "new"})
	wantGit(t, work, "refs/heads/bank/live is protected", "push", origin, "HEAD:refs/heads/docs", "HEAD:refs/heads/bank/live")
	wantGit(t, work, "protected on the forge", "push", origin, "HEAD:refs/heads/team/stable")
	wantGit(t, work, "refs/heads/main is protected", "push", origin, ":main")
	wantGit(t, work, "", "push", origin, "HEAD:refs/heads/pages")
	refs := work.Git("ls-remote", "--heads", "origin")
	if strings.Count(refs, "\n") != 1 || !strings.Contains(refs, commit+"\trefs/heads/pages") {
		t.Errorf("the forge has the branches\n%s", refs)
	}
	v := b.Store.View()
	other := v.Repo("bank")
	if !state.PushedByJob(v, other, "refs/heads/pages", commit) || state.PushedByJob(v, other, "refs/heads/pages", commitA) ||
		!slices.Contains(v.BranchContributors(other, "pages"), "ann") {
		t.Errorf("the push is not attributed to the job and ann, but to %v", v.BranchContributors(other, "pages"))
	}
}

// A path stands in for SSH here: the coordinator serves both from its mirror.
func TestFetchFromMirror(t *testing.T) {
	b := newBed(t)
	origin := b.create("acme/api")
	commit := origin.Commit("On no branch", nil)
	origin.Push("HEAD:refs/changes/1")
	j := b.start("contents:read", func(r *ci.Run) {
		r.Trigger, r.Source = nil, ci.Source{Repo: filepath.Join(b.repos, "acme/api.git"), SHA: commit}
	})
	work := forgetest.NewClone(t, j.url+"/acme/api")
	wantGit(t, work, "", "-c", "protocol.version=0", "fetch", "--depth=1", "origin", commit)
	origin.Push("HEAD:refs/heads/later")
	wantGit(t, work, "", "fetch", "origin", "later")
}

func TestFetchUploadedWorkTree(t *testing.T) {
	b := newBed(t)
	var packed bytes.Buffer
	z, _ := zstd.NewWriter(&packed, zstd.WithEncoderConcurrency(1))
	archive := tar.NewWriter(z)
	for _, h := range []tar.Header{
		{Name: "bin/", Typeflag: tar.TypeDir},
		{Name: "bin/run", Mode: 0o755, Size: 2},
		{Name: "a \"b\"\nc", Size: 2},
		{Name: "link", Typeflag: tar.TypeSymlink, Linkname: "bin/run"},
		{Name: "sub/.git", Size: 2},
	} {
		if err := archive.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(archive, "ok"[:h.Size])
	}
	archive.Close()
	z.Close()
	if _, err := b.bucket.Put(t.Context(), logpath.Source("s3://bucket/c", "shop", "sum"), &packed, -1, objectstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	j := b.start("", func(r *ci.Run) { r.Trigger, r.Source = nil, ci.Source{Archive: "sum", Branch: "topic"} })
	work := forgetest.NewClone(t, j.url+"/acme/api")
	wantGit(t, work, "", "fetch", "--depth=1", "origin", "topic")
	const want = "100644 \"a \\\"b\\\"\\nc\"\n100755 bin/run\n120000 link"
	if got := work.Git("ls-tree", "-r", "--format=%(objectmode) %(path)", "FETCH_HEAD"); got != want {
		t.Errorf("the commit has\n%s", got)
	}
	if got := j.tarball("refs/heads/topic"); !strings.Contains(got, "source/bin/run") {
		t.Errorf("the tarball has %s", got)
	}
}

func TestLocate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ source, path, want string }{
		{"https://git.example/sub/acme/api.git", "/ACME/api", "https://git.example/sub/acme/api.git"},
		{"https://git.example/sub/acme/api.git", "/acme/lib.git", "https://git.example/sub/acme/lib.git"},
		{"https://git.example/sub/acme/api.git", "/other/lib", "https://git.example/sub/other/lib"},
		{"https://git.example/sub/acme/api.git", "/_slipway/git/a/b/c.git", "https://git.example/a/b/c.git"},
		{"https://git.example/api", "/evil.example/lib", "https://git.example/evil.example/lib"},
		{"git@git.example:api.git", "/acme/lib.git", "git@git.example:lib.git"},
		{"git@git.example:/srv/api.git", "/_slipway/git/srv/lib.git", "git@git.example:/srv/lib.git"},
		{"git@git.example:acme/api.git", "/_slipway/git/--upload-pack/x", ""},
		{"https://git.example/acme/api", "/acme/../x", ""},
		{"/srv/acme/api", "/_slipway/git/etc", ""},
		{"", "/acme/api", ""},
	} {
		run := &ci.Run{Source: ci.Source{Repo: c.source}, Actions: &ci.ActionsRun{Repository: "acme/api"}}
		if got, own, err := locate(run, c.path); got != c.want || (err != nil) != (c.want == "") || own != (got != "" && got == c.source) {
			t.Errorf("%s beside %s: got %q, own=%t, %v; want %q", c.path, c.source, got, own, err, c.want)
		}
	}
}

func FuzzReadUpdates(f *testing.F) {
	f.Add(packet("shallow "+commitA) + pushOf("refs/heads/a\x00report-status side-band-64k") + "PACK")
	f.Add(packet("push-cert\x00report-status\n") + flush)
	f.Add("0001" + flush)
	f.Fuzz(func(t *testing.T, request string) {
		in := strings.NewReader(request)
		updates, _, err := readUpdates(in)
		read := request[:len(request)-in.Len()]
		if err == nil && !strings.HasSuffix(read, flush) || slices.ContainsFunc(updates, func(u update) bool {
			return !forge.IsRef(u.ref) || !strings.Contains(read, u.object+" "+u.ref)
		}) {
			t.Errorf("%q gives %v", read, updates)
		}
	})
}
