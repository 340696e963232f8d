package checkout

import (
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/preparation"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// measured prepares a workspace, and returns it with the downloaded bytes.
func measured(t *testing.T, m *Manager, req Request) (string, int64) {
	t.Helper()
	ctx, record := preparation.New(t.Context())
	ws, err := m.Prepare(ctx, req, quiet)
	if err != nil {
		t.Fatal(err)
	}
	return ws.Dir, record.Parts()[0].Bytes
}

func TestDepthLimitsTheDownload(t *testing.T) {
	t.Parallel()
	repo, _, _ := repository(t)
	noise := make([]byte, 1<<20)
	_, _ = rand.Read(noise)
	write(t, repo+"/old", string(noise))
	gitIn(t, repo, "tag", "old", commit(t, repo))
	write(t, repo+"/old", "")
	sha := commit(t, repo)
	origin := serve(t, repo)
	m := New(Config{Dir: t.TempDir()})
	req := request(origin.url, sha, Access{})

	req.Checkout = ci.Checkout{Depth: 1}
	origin.cut.Store(100 << 10)
	measured(t, m, req)
	origin.cut.Store(1) // an outage does not fail a commit that the host has
	measured(t, m, req)

	req.Checkout.Depth = 0
	origin.cut.Store(0)
	dir, bytes := measured(t, m, req)
	if bytes < 1<<20 || gitIn(t, dir, "log", "--format=%H") != gitIn(t, repo, "log", "--format=%H") {
		t.Errorf("a later full checkout lacks history; it downloaded %d bytes", bytes)
	}
}

// Whatever the host has fetched before, a workspace has the commits and tags of a direct fetch.
func TestShallowMirrorMatchesDirectFetch(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	random := mathrand.New(mathrand.NewPCG(testkit.Seed(t), 0))
	repo, first, second := repository(t)
	commits := []string{first, second}
	pick := func() string { return commits[random.IntN(len(commits))] }
	m := New(Config{Dir: t.TempDir(), Paths: true})
	for turn := range 40 {
		switch random.IntN(4) {
		case 0:
			write(t, repo+"/a.txt", fmt.Sprint(turn))
			commits = append(commits, commit(t, repo))
		case 1:
			gitIn(t, repo, "tag", "-f", fmt.Sprint("v", random.IntN(3)), pick())
		case 2:
			gitIn(t, repo, "tag", "-fam", "release", fmt.Sprint("v", random.IntN(3)), pick())
		}
		req := request("file://"+repo, pick(), Access{})
		req.Checkout = ci.Checkout{Depth: 1 + 2*random.IntN(2)}
		direct := t.TempDir()
		gitIn(t, direct, "init", "-q")
		gitIn(t, direct, "fetch", "-q", fmt.Sprint("--depth=", req.Checkout.Depth), req.Source.Repo, req.Source.SHA+":refs/x")
		describe := func(dir string) string {
			gitIn(t, dir, "fsck")
			return gitIn(t, dir, "rev-list", req.Source.SHA) + "\n" + gitIn(t, dir, "for-each-ref", "refs/tags")
		}
		dir, _ := measured(t, m, req)
		if describe(dir) != describe(direct) {
			t.Fatalf("turn %d, depth %d: got\n%s\nwant\n%s", turn, req.Checkout.Depth, describe(dir), describe(direct))
		}
	}
	mirrors, _ := filepath.Glob(m.cfg.Dir + "/mirrors/t/*")
	if len(mirrors) != 2 {
		t.Errorf("a checkout fell back to the full mirror: %v", mirrors)
	}
}

func TestSubmodulesAndLargeFilesAreKept(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	needs.Program(t, "git-lfs")
	p := servePrivate(t)
	m := New(Config{Dir: t.TempDir()})
	req := request(p.url+"/acme/app.git", p.sha, Access{Restricted: true, Credentials: []ci.GitCredential{
		{URL: p.url + "/acme/app", Username: "app", Password: appPassword},
		{URL: p.url + "/acme/lib", Username: "lib", Password: libPassword},
	}})
	req.Checkout.NoLFS = false
	check := func(when string, want int) {
		t.Helper()
		dir, bytes := measured(t, m, req)
		if bytes != int64(want) || read(t, dir+"/model.bin") != largeFile || read(t, dir+"/lib/a.txt") != "two\n" {
			t.Errorf("%s: downloaded %d bytes, want %d and the same files", when, bytes, want)
		}
		absent(t, dir+"/.git/modules/lib/objects", "mirrors") // a container does not see the submodule's mirror
	}
	measured(t, m, req)
	blob := gitIn(t, p.root+"/acme/lib.git", "rev-parse", "HEAD:a.txt")
	err := os.Remove(filepath.Join(p.root, "acme/lib.git/objects", blob[:2], blob[2:])) // the server cannot send it again
	if err != nil {
		t.Fatal(err)
	}
	check("on a warm host", 0)

	kept, _ := filepath.Glob(m.cfg.Dir + "/mirrors/t/*.lfs/*/*/*")
	write(t, kept[0], "LARGE\n")
	check("after damage", len(largeFile))
	req.Access.Credentials[0].Username = "other"
	check("with another login", len(largeFile))

	req.Access.Credentials[1].Password = "revoked"
	_, err = m.Prepare(t.Context(), req, quiet)
	if err == nil {
		t.Error("a run got a submodule that its credentials cannot fetch")
	}
}

func TestRestoredGitConfigurationRunsNothing(t *testing.T) {
	t.Parallel()
	repo, _, sha := repository(t)
	m := New(Config{Dir: t.TempDir(), Paths: true})
	dir, _ := measured(t, m, request(repo, sha, Access{}))
	write(t, dir+"/.gitattributes", "* filter=own\n")
	gitIn(t, dir, "config", "filter.own.clean", "touch ran; cat")
	err := m.Date(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	_, err = os.Stat(dir + "/ran")
	if err == nil {
		t.Error("the agent ran a filter from a step's inputs")
	}
}

func TestRejectedLFSLoginFailsTheCheckout(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	needs.Program(t, "git-lfs")
	lfs := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("LFS-Authenticate", "Basic realm=lfs")
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer lfs.Close()
	repo, _, _ := repository(t)
	write(t, repo+"/model.bin", fmt.Sprintf("version https://git-lfs.github.com/spec/v1\noid sha256:%064d\nsize 5\n", 1))
	write(t, repo+"/.gitattributes", "*.bin filter=lfs -text\n")
	write(t, repo+"/.lfsconfig", "[lfs]\nurl = "+lfs.URL+"/lfs\n")
	req := request(serve(t, repo).url, commit(t, repo), Access{Credentials: []ci.GitCredential{{URL: lfs.URL, Username: "u", Password: "expired"}}})
	req.Checkout = ci.Checkout{LFS: true}
	_, err := New(Config{Dir: t.TempDir()}).Prepare(t.Context(), req, quiet)
	if err == nil || !strings.Contains(err.Error(), "has rejected") {
		t.Errorf("got %v", err)
	}
}
