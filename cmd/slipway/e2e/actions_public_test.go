//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// proofImage is built by .ci/install/actions-proof-image.
const proofImage = "slipway-test/actions-proof:large"

// publicCode serves clones of public repositories from a local Gitea.
type publicCode struct {
	gitea   *giteatest.Server
	created map[string]bool
}

// cloneOf returns the directory of a public repository.
func cloneOf(t testing.TB, name string) string {
	dir := filepath.Join(os.Getenv("SLIPWAY_CLONES"), name)
	if _, err := os.Stat(dir); err != nil {
		t.Fatalf("run `make actions-proof CLONES=DIR` with a clone of %s in DIR/%[1]s", name)
	}
	return dir
}

// commitFilesOf commits the files of a public repository at a ref, without their history.
func commitFilesOf(t *testing.T, work *forgetest.Clone, name, ref string) string {
	archive := filepath.Join(t.TempDir(), "files.tar")
	work.Git("-C", cloneOf(t, name), "archive", "--output", archive, ref)
	if out, err := exec.Command("tar", "-xf", archive, "-C", work.Dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("%s@%s is %s", name, ref, work.Git("-C", cloneOf(t, name), "rev-parse", "--short", ref+"^{commit}"))
	work.Git("add", "--force", ".")
	return work.Commit("Copy "+name, nil)
}

var usedAction = regexp.MustCompile(`uses: (([\w-]+)/([\w-]+))[\w/]*@([\w.]+)`)

// serveActions copies the actions that a workflow uses.
func (c publicCode) serveActions(t *testing.T, workflow string) {
	first := func(key string) bool {
		defer func() { c.created[key] = true }()
		return !c.created[key]
	}
	for _, m := range usedAction.FindAllStringSubmatch(workflow, -1) {
		name, owner, ref := m[1], m[2], m[4]
		if first(owner) {
			c.gitea.Call(t, forgetest.Owner, "POST /orgs", map[string]string{"username": owner}, nil)
		}
		if first(name) {
			c.gitea.Call(t, forgetest.Owner, "POST /orgs/"+owner+"/repos", map[string]string{"name": m[3]}, nil)
		}
		if !first(name + "@" + ref) {
			continue
		}
		work := forgetest.NewClone(t, c.gitea.GitURL(name, forgetest.Owner))
		if forge.IsCommit(ref) {
			work.Git("fetch", "--quiet", cloneOf(t, name), ref)
			work.Push(ref + ":refs/heads/pinned")
		} else {
			work.Push(commitFilesOf(t, work, name, ref) + ":refs/tags/" + ref)
		}
	}
}

// link links a new repository that has one commit on a branch.
func (c publicCode) link(t *testing.T, f *actionsFleet, name, branch string) *project {
	p := &project{t: t, f: f.inSubtest(t).fleet, host: c.gitea, repo: c.gitea.CreateRepo(t, name)}
	p.work = forgetest.NewClone(t, c.gitea.GitURL(p.repo, forgetest.Writer))
	p.push(branch, nil)
	c.gitea.AwaitFirstPush(t, p.repo)
	p.f.must("repo", "link", c.gitea.URL+"/"+p.repo, "--actions", "--leave-out-unsupported")
	return p
}

// TestE2EActionsProofPublic executes widely used actions, and the unchanged workflows of public repositories.
//
//test:suite actions-proof
func TestE2EActionsProofPublic(t *testing.T) {
	needs.Image(t, proofImage)
	c := publicCode{giteatest.Start(t, giteatest.Options{}), map[string]bool{}}
	// A dev fleet passes GOFLAGS to its steps, and older Go versions reject those of the Makefile.
	f := startActionsFleet(t, withEnv("GOFLAGS="))
	f.must("actions", "set", "--host", c.gitea.URL)
	f.must("actions", "runner", "set", "ubuntu-*", "--image", proofImage, "--first")
	f.addForge(c.gitea.Config())
	t.Run("actions", func(t *testing.T) {
		f.inSubtest(t).pushActionsImage()
		c.widelyUsedActions(t, c.link(t, f, "app", "main"))
	})
	for _, public := range []struct{ name, file, event, want string }{
		{"kgabis/parson", "build.yml", "push", "Tests failed: 0"},
		{"kokke/tiny-AES-c", "c-cpp.yml", "push", "SUCCESS!"},
		{"tidwall/match", "go.yml", "push", "--- PASS: TestMatch"},
		{"google/go-cmp", "test.yml", "push", "--- PASS: TestDiff"},
		{"google/uuid", "tests.yaml", "pull_request", "--- PASS: TestUUID"},
	} {
		t.Run(path.Base(public.name), func(t *testing.T) {
			p := c.link(t, f, path.Base(public.name), "master")
			commit := commitFilesOf(t, p.work, public.name, "HEAD")
			c.serveActions(t, p.work.Git("show", "HEAD:.github/workflows/"+public.file))
			if public.event == "push" {
				p.work.Push("HEAD:refs/heads/master")
			} else {
				p.work.Push("HEAD:refs/heads/topic")
				pull := map[string]string{"head": "topic", "base": "master", "title": "Copy"}
				c.gitea.Call(t, forgetest.Writer, "POST /repos/"+p.repo+"/pulls", pull, nil)
			}
			check := strings.TrimSuffix(public.file, path.Ext(public.file)) + " (" + public.event + ")"
			id := p.awaitLongRun(commit, check)
			if log := p.f.must("logs", id).stdout; !strings.Contains(log, public.want) {
				t.Errorf("the log lacks %q:\n%s", public.want, log)
			}
		})
	}
}

// awaitLongRun returns the run of a status once it has passed.
func (p *project) awaitLongRun(commit, check string) (id string) {
	testkit.Within(p.t, 15*time.Minute, check+" has ended", func() bool {
		return slices.ContainsFunc(p.reported(commit, check), func(s forgetest.Reported) bool {
			id = path.Base(s.URL)
			return s.State != "pending"
		})
	})
	p.f.awaitPass(id)
	return id
}

func (c publicCode) widelyUsedActions(t *testing.T, p *project) {
	call := func(method, route string, in, out any) {
		c.gitea.Call(t, forgetest.Writer, method+" /repos/"+p.repo+route, in, out)
	}
	files := map[string]string{"VERSION": "one"}
	for _, name := range []string{"push.yml", "pull.yml", "release.yml"} {
		text, err := os.ReadFile("testdata/actions-proof/" + name)
		if err != nil {
			t.Fatal(err)
		}
		files[".github/workflows/"+name] = string(text)
		c.serveActions(t, string(text))
	}
	call("POST", "/labels", map[string]string{"name": "preview", "color": "#00aa00"}, nil)
	commit := p.push("main", files)
	p.awaitLongRun(commit, "push (push)")
	p.work.Git("fetch", "--quiet", "origin")
	if got := p.work.Git("show", "origin/gh-pages:index.html", "origin/generated:site/index.html"); got != "page\npage" {
		t.Errorf("the branches that actions have pushed hold %q", got)
	}

	call("POST", "/releases", map[string]string{"tag_name": "v4", "target_commitish": commit}, nil)
	poll(t, "only the user's release has started a run", func() bool { return len(p.runs(commit)) == 2 })
	p.passes(commit)
	for _, tag := range []string{"v1", "v2", "v3", "v4"} {
		var release struct{ Assets []struct{ Size int } }
		call("GET", "/releases/tags/"+tag, nil, &release)
		if len(release.Assets) != 1 || release.Assets[0].Size != len("one") {
			t.Errorf("release %s has the assets %v", tag, release.Assets)
		}
	}

	commit = p.push("topic", map[string]string{"VERSION": "two"})
	number := c.gitea.OpenPullRequest(t, p.repo, forgetest.Writer, p.repo, "topic", "Two")
	awaitComment := func(text string) {
		poll(t, "a job has commented "+text, func() bool {
			return slices.ContainsFunc(c.gitea.Comments(t, p.repo, number), func(c forge.Comment) bool { return c.Body == text })
		})
	}
	call("POST", fmt.Sprintf("/issues/%d/labels", number), map[string]any{"labels": []string{"preview"}}, nil)
	p.passes(commit)
	awaitComment(fmt.Sprintf(`preview on %d/merge, ["version"]`, number))
	call("POST", fmt.Sprintf("/pulls/%d/merge", number), map[string]string{"Do": "merge", "MergeTitleField": "Merge [skip ci]"}, nil)
	awaitComment(`true on main, ["version"]`)
}
