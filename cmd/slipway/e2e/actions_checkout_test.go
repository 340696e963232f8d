//go:build e2e

package e2e

import (
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// checkoutJobs checks the repository of withHistory with three major versions of the real actions/checkout.
const checkoutJobs = `
  checkout:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - run: test "$(cat VERSION) $(git rev-parse HEAD) $(git rev-list --count HEAD)" = "two $GITHUB_SHA 1"
      - { uses: actions/checkout@v7, with: { path: full, fetch-depth: 0 } }
      - run: test "$(git -C full describe --abbrev=0) $(git -C full show origin/old:VERSION)" = "v1 one"
      - { uses: actions/checkout@v2, with: { path: tag, ref: v1 } }
      - { uses: actions/checkout@v4, with: { path: sparse, ref: old, sparse-checkout: docs } }
      - run: test "$(cat tag/VERSION sparse/VERSION)" = oneone && test ! -e sparse/src
`

// submoduleSteps continues checkoutJobs where the repository of the submodules is public.
const submoduleSteps = `      - { uses: actions/checkout@v7, with: { path: nested, submodules: recursive } }
      - run: test "$(cat nested/*-lib/LIB)" = liblib
`

// privateSubmoduleStep continues checkoutJobs where it is private. The tenant's credential for it is not the job's.
const privateSubmoduleStep = `      - run: "! git submodule update --init relative-lib"
`

// withHistory commits two versions, a tag, a branch and files. The submodules have a relative and an absolute URL.
func withHistory(work *forgetest.Clone, libURL, libCommit string, files map[string]string) string {
	work.Commit("One", map[string]string{"VERSION": "one", "src/main.c": "main", "docs/page": "page"})
	work.Git("tag", "--annotate", "--message", "v1", "v1")
	work.Push("HEAD:refs/heads/main", "HEAD:refs/heads/old", "v1")
	files["VERSION"] = "two"
	for dir, url := range map[string]string{"relative-lib": "../lib.git", "absolute-lib": libURL} {
		files[".gitmodules"] += fmt.Sprintf("[submodule %q]\npath = %[1]s\nurl = %s\n", dir, url)
		_ = os.Mkdir(filepath.Join(work.Dir, dir), 0o755) // or git would stage its removal
		work.Git("update-index", "--add", "--cacheinfo", "160000,"+libCommit+","+dir)
	}
	return work.Commit("Two", files)
}

func pushLibrary(t *testing.T, url string) string {
	work := forgetest.NewClone(t, url)
	commit := work.Commit("Library", map[string]string{"LIB": "lib"})
	work.Commit("Later", map[string]string{"LIB": "later"}) // the submodules are not at a tip
	work.Push("HEAD:refs/heads/main")
	return commit
}

// TestE2EActionsProofCheckout serves the real actions/checkout from Gitea, and runs it on each kind of repository.
//
//test:suite actions-proof
func TestE2EActionsProofCheckout(t *testing.T) {
	source := cloneOf(t, "actions/checkout")
	gitea, f := giteatest.Start(t, giteatest.Options{SSH: true}), startActionsFleet(t)
	gitea.Call(t, forgetest.Owner, "POST /orgs", map[string]string{"username": "actions"}, nil)
	gitea.Call(t, forgetest.Owner, "POST /orgs/actions/repos", map[string]string{"name": "checkout"}, nil)
	mirror := forgetest.NewClone(t, gitea.GitURL("actions/checkout", forgetest.Owner))
	mirror.Git("fetch", "--quiet", "--no-tags", source, "tag", "v2", "tag", "v4", "tag", "v7")
	mirror.Push("v7^{commit}:refs/heads/main", "v2", "v4", "v7")
	f.must("actions", "set", "--host", gitea.URL, "--allow", "actions/*,"+forgetest.Owner+"/*")
	f.addForge(gitea.Config())
	lib := gitea.CreateRepo(t, "lib")
	libCommit := pushLibrary(t, gitea.GitURL(lib, forgetest.Writer))

	t.Run("Gitea", func(t *testing.T) { checkoutOnGitea(t, f.inSubtest(t), gitea, gitea.URL+"/"+lib+".git", libCommit) })
	t.Run("SSH", func(t *testing.T) { checkoutOverSSH(t, f.inSubtest(t), gitea, lib, libCommit) })
	t.Run("GitHub", func(t *testing.T) {
		github := githubtest.Start(t, githubtest.App)
		f.addForge(github.Config())
		lib := github.CreateRepo(t, "lib")
		p := linkActions(t, f.inSubtest(t), github, github.Config().URL+"/"+lib+".git")
		commit := withHistory(p.work, github.Config().URL+"/"+lib+".git", pushLibrary(t, github.GitURL(lib, forgetest.Writer)),
			map[string]string{".github/workflows/ci.yml": "name: ci\non: push\njobs:" + checkoutJobs + privateSubmoduleStep})
		p.work.Push("HEAD:refs/heads/main")
		p.passes(commit)
	})
	t.Run("unlinked and uploaded", func(t *testing.T) { checkoutUnlinked(t, f.inSubtest(t)) })
}

// linkActions links a new repository of a forge, and stores a credential for the private repository of its submodules.
func linkActions(t *testing.T, f *actionsFleet, host forgetest.Host, libURL string) *project {
	p := &project{t: t, f: f.fleet, host: host, repo: host.CreateRepo(t, "app")}
	p.url, p.work = host.Config().URL+"/"+p.repo, forgetest.NewClone(t, host.GitURL(p.repo, forgetest.Writer))
	f.must("repo", "link", p.url, "--actions")
	f.pipe(host.Token(forgetest.Reader), "credential", "set", "git", strings.ToLower(filepath.Base(t.Name())), "--for", libURL,
		"--username", forgetest.Reader)
	return p
}

// passes waits until a commit has a run, and that has passed.
func (p *project) passes(commit string) string {
	p.t.Helper()
	poll(p.t, commit+" has a run", func() bool { return len(p.runs(commit)) > 0 })
	id := p.runs(commit)[0].ID
	p.f.awaitPass(id)
	return id
}

// tokenJobs uses GITHUB_TOKEN with write access, and a reusable workflow of the linked repository by its full name.
const tokenJobs = `
  called:
    uses: %[1]s/.github/workflows/called.yml@main
  token:
    runs-on: ubuntu-latest
    permissions: { contents: write, issues: write, statuses: write }
    env: { GH_TOKEN: "${{ secrets.GITHUB_TOKEN }}", GIT_AUTHOR_NAME: ci, GIT_COMMITTER_NAME: ci, EMAIL: ci@example.com }
    steps:
      - uses: %[2]s/actions/checkout@v4
      - run: |
          ` + refusedFunc + `          echo "the token is $GH_TOKEN"; { env; cat .git/config; } | rev
          git commit -q --allow-empty -m Generated
          git push origin HEAD:refs/heads/generated
          git tag -a -m v2 v2; git push "$(echo $GITHUB_SERVER_URL | sed "s#//#//x-access-token:$GH_TOKEN@#")/$GITHUB_REPOSITORY.git" v2
          refused git push --force origin HEAD:main
          refused git push --force origin HEAD:guarded
      - shell: node {0}
        run: |
          const { env } = process, repo = env.GITHUB_API_URL + "/repos/" + env.GITHUB_REPOSITORY;
          const call = async (want, method, url, body) => {
            const res = await fetch(url, { method, body: JSON.stringify(body), headers: { authorization: "token " + env.GH_TOKEN } });
            const text = await res.text();
            if (res.status !== want) throw new Error([method, url, res.status, text].join(" "));
            return JSON.parse(text);
          };
          (async () => {
            await call(201, "POST", repo + "/statuses/" + env.GITHUB_SHA, { state: "success", context: "coverage" });
            const issue = await call(201, "POST", repo + "/issues", { title: "Nightly" });
            const comment = await call(201, "POST", issue.url + "/comments", { body: "first" });
            await call(200, "PATCH", repo + "/issues/comments/" + comment.id, { body: "second" });
            const release = await call(201, "POST", repo + "/releases", { tag_name: "v3", target_commitish: env.GITHUB_SHA });
            await call(201, "POST", release.upload_url.replace(/{.*/, "") + "?name=notes.txt", "notes");
            await call(403, "PATCH", repo, { private: false });
          })();
  own-token:
    runs-on: ubuntu-latest
    env: { GH_TOKEN: "${{ secrets.PERSONAL }}" }
    steps: [{ run: 'test "$GITHUB_API_URL" = "$GITHUB_SERVER_URL/api/v1"' }]
  without-git:
    runs-on: ubuntu-latest
    steps:
      - run: mkdir /tmp/bin; printf '#!/bin/sh\nexit 1' >/tmp/bin/git; chmod +x /tmp/bin/git; echo /tmp/bin >>$GITHUB_PATH
      - uses: actions/checkout@v4
      - run: test "$(cat VERSION)" = two && test ! -e .git
`

func checkoutOnGitea(t *testing.T, f *actionsFleet, gitea *giteatest.Server, libURL, libCommit string) {
	p := linkActions(t, f, gitea, libURL)
	f.feed(gitea.Token(forgetest.Reader), "secret", "set", "PERSONAL")
	commit := withHistory(p.work, libURL, libCommit, map[string]string{
		".github/workflows/ci.yml":     "name: ci\non: push\njobs:" + checkoutJobs + privateSubmoduleStep + fmt.Sprintf(tokenJobs, p.repo, gitea.URL),
		".github/workflows/called.yml": "on: workflow_call\njobs: { inner: { runs-on: ubuntu-latest, steps: [{ run: 'true' }] } }",
	})
	p.work.Push("v1^{commit}:refs/heads/guarded")
	rule := map[string]any{"rule_name": "guarded", "enable_push": true}
	gitea.Call(t, forgetest.Owner, "POST /repos/"+p.repo+"/branch_protections", rule, nil)
	p.work.Push("HEAD:refs/heads/main")
	log := f.must("logs", p.passes(commit)+"/token").stdout
	secret := []byte(gitea.Config().Token)
	slices.Reverse(secret)
	for _, want := range []string{"the token is ***", "refs/heads/main is protected", "refs/heads/guarded is protected on the forge"} {
		if !strings.Contains(log, want) || strings.Contains(log, string(secret)) {
			t.Errorf("the log lacks %q, or has the forge's token:\n%s", want, log)
		}
	}
	if audit := f.must("audit", "ls", "--action", "actions.push", "-o", "json").stdout; !strings.Contains(audit, "refs/heads/generated") {
		t.Errorf("the audit log lacks the push: %s", audit)
	}
	// The job's pushes started no run, but a later one does.
	generated, _, _ := strings.Cut(p.work.Git("ls-remote", "origin", "refs/heads/generated"), "\t")
	p.passes(p.push("main", map[string]string{
		".github/workflows/ci.yml": "on: push\njobs: { job: { runs-on: ubuntu-latest, steps: [{ run: 'true' }] } }",
	}))
	if runs := slices.Concat(p.runs(generated), p.runs(commit)); len(runs) != 1 {
		t.Errorf("the job's pushes started runs: %+v", runs)
	}

	fork := gitea.Fork(t, p.repo, forgetest.Reader)
	commit = p.work.Commit("Contribute", map[string]string{"VERSION": "fork", ".github/workflows/ci.yml": `on: pull_request
permissions: write-all
jobs:
  fork:
    runs-on: ubuntu-latest
    steps:
      - { uses: actions/checkout@v7, with: { fetch-depth: 0 } }
      - run: test "$(cat VERSION)" = fork && ! git push origin HEAD:refs/heads/stolen && ! git submodule update --init relative-lib
`})
	p.work.Git("push", gitea.GitURL(fork, forgetest.Reader), "HEAD:refs/heads/topic")
	number := gitea.OpenPullRequest(t, p.repo, forgetest.Reader, fork, "topic", "Contribute")
	p.awaitStatus(commit, "ci (pull_request)", "pending")
	gitea.AddComment(t, p.repo, number, forgetest.Writer, "/ok-to-test")
	if log := f.must("logs", p.passes(commit)+"/fork").stdout; !strings.Contains(log, "read-only for a pull request from a fork") {
		t.Errorf("the fork's push is not refused for its trust level:\n%s", log)
	}
}

func checkoutOverSSH(t *testing.T, f *actionsFleet, gitea *giteatest.Server, lib, libCommit string) {
	output := func(program string, args ...string) string {
		out, err := exec.Command(needs.Program(t, program), args...).Output()
		if err != nil {
			t.Fatalf("%s: %v", program, err)
		}
		return string(out)
	}
	key, hosts, root := f.path("key"), f.path("hosts"), fmt.Sprintf("ssh://git@127.0.0.1:%d/", gitea.SSHPort)
	output("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
	gitea.Call(t, forgetest.Reader, "POST /user/keys", map[string]string{"title": "ci", "key": output("ssh-keygen", "-y", "-f", key)}, nil)
	if err := os.WriteFile(hosts, []byte(output("ssh-keyscan", "-T", "60", "-p", fmt.Sprint(gitea.SSHPort), "127.0.0.1")), 0o600); err != nil {
		t.Fatal(err)
	}
	f.pipe(output("cat", key), "credential", "set", "git", "ssh", "--for", root+forgetest.Owner, "--known-hosts", hosts)
	name := gitea.CreateRepo(t, "plain")
	p := &project{t: t, f: f.fleet, work: forgetest.NewClone(t, gitea.GitURL(name, forgetest.Writer))}
	commit := withHistory(p.work, root+lib+".git", libCommit, map[string]string{".gitea/workflows/ci.yml": "on: push\njobs:" + checkoutJobs})
	f.must("repo", "link", root+name+".git", "--forge", "git", "--actions", "--poll", "1s")
	p.work.Push("HEAD:refs/heads/main")
	p.passes(commit)
}

func checkoutUnlinked(t *testing.T, f *actionsFleet) {
	dir := t.TempDir()
	server := httptest.NewServer(forgetest.GitHandler(t, dir))
	defer server.Close()
	work := forgetest.NewClone(t, server.URL+"/team/app.git")
	for _, name := range []string{"app", "lib"} {
		work.Git("init", "--quiet", "--bare", "--initial-branch=main", filepath.Join(dir, "team", name+".git"))
		work.Git("-C", filepath.Join(dir, "team", name+".git"), "config", "uploadpack.allowFilter", "true")
	}
	withHistory(work, server.URL+"/team/lib.git", pushLibrary(t, server.URL+"/team/lib.git"), map[string]string{
		".github/workflows/ci.yml": actionsWorkflow(checkoutJobs + submoduleSteps + `
      - { uses: actions/checkout@v4, with: { repository: team/lib, path: other } }
      - run: test "$(cat other/LIB)" = later && ! git push origin HEAD:refs/heads/new
  boxed:
    runs-on: ubuntu-latest
    container: ` + f.pushActionsImage() + `
    steps: [{ uses: actions/checkout@v4 }, { run: 'test "$(cat VERSION)" = two' }]
`),
		".github/workflows/local.yml": actionsWorkflow(`
  local:
    runs-on: ubuntu-latest
    steps:
      - { uses: actions/checkout@v4, with: { fetch-depth: 0, submodules: true } }
      - { uses: actions/checkout@v7, with: { path: again, ref: "${{ github.sha }}" } }
      - run: test "$(cat VERSION again/VERSION) $(git branch --show-current)" = "dirtydirty main"
`),
	})
	work.Push("HEAD:refs/heads/main")
	run := func(args ...string) {
		if res := f.in(work.Dir, append([]string{"run", "--follow"}, args...)...); res.code != 0 {
			t.Error(res)
		}
	}
	run("-f", ".github/workflows/ci.yml")
	if err := os.WriteFile(filepath.Join(work.Dir, "VERSION"), []byte("dirty"), 0o644); err != nil {
		t.Fatal(err)
	}
	run("-f", ".github/workflows/local.yml", "--local")
}
