//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// The tests in this file check that steps which continue each other behave like one job, and which run they start from.

// TestE2EWorkspaceKeepsCommitsAndTags moves a release's commit, tag and index between two hosts.
func TestE2EWorkspaceKeepsCommitsAndTags(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	for _, name := range []string{"one", "two"} {
		f.kit(f.path(name))
		f.launch(&host{bin: f.bin, name: name, dir: f.path(name), executors: "process"}, true)
	}
	project := f.newRepo(map[string]string{"VERSION": "1.0.0\n", "notes": ""})
	const head = "workspace: continue\ndefaults: { executor: process }\nsteps:\n"
	for _, flags := range [][]string{nil, {"--local"}} {
		run := f.mustPass(project.runIn(head+`
  - id: bump
    tags: { host: one }
    run: |
      git diff-index --quiet HEAD
      git config user.name ci; git config user.email ci@example.invalid
      echo 1.1.0 >VERSION; git commit -qam "Version 1.1.0"; git tag -a -m release 1.1.0
  - { id: stage, tags: { host: two }, run: 'git diff-index --quiet HEAD; echo staged >notes; git add notes' }
  - { id: look, needs: [bump], run: 'touch VERSION; git status' }
  - id: pack
    needs: [stage, look]
    tags: { host: one }
    run: |
      git commit -qm notes
      echo "describe=$(git describe --abbrev=0) archive=$(git archive HEAD VERSION notes | tar -xO | xargs)."
`, flags...))
		f.expectLog(run, "pack", "describe=1.1.0 archive=1.1.0 staged.")
	}
	run := project.runIn(head + `
  - { id: left, run: git switch -c left }
  - { id: right, needs: [], run: git switch -c right }
  - { id: join, needs: [left, right], run: echo ran }
`)
	if run.State != "failed" {
		t.Errorf("the run has %s", run.State)
	}
	f.expectLog(run, "join", "disagree on .git/HEAD")
}

// TestE2EGitSeesChangesAsInAClone checks that a checkout is clean to commands that read no file, whoever owns it, and that
// git notices a replaced file with the same size and time.
func TestE2EGitSeesChangesAsInAClone(t *testing.T) {
	t.Parallel()
	needs.Image(t, actionsImage)
	const asUser = "slipway-test/actions:as-user"
	buildImageWith(t, asUser, actionsImage, "/unused", nil, "USER 1234:1234")
	f := startFleet(t)
	project := f.newRepo(map[string]string{"app.conf": "staging\n", "prod.conf": "product\n"})
	const script = `|
      sleep 1; git diff-index --quiet HEAD; git status -s
      touch -r app.conf prod.conf; mv prod.conf app.conf; git add -A
      test "$(git show :app.conf)" = product`
	for _, flags := range [][]string{nil, {"--local"}} {
		workflow := "steps:\n"
		for i, executor := range []string{"executor: process", "image: " + actionsImage, "image: " + asUser} {
			workflow += fmt.Sprintf("  - { id: first%d, needs: [], %s, run: git diff-index --quiet HEAD }\n", i, executor)
			workflow += fmt.Sprintf("  - id: continued%d\n    needs: [first%[1]d]\n    %s\n    run: %s\n", i, executor, script)
			workflow += fmt.Sprintf("  - id: fresh%d\n    needs: []\n    workspace: fresh\n    %s\n    run: %s\n", i, executor, script)
		}
		f.mustPass(project.runIn("workspace: continue\n"+workflow, flags...))
	}
}

// TestE2EWorkspaceMasksSurviveTheAgentsRestart prints the values of an earlier step before and after a restart.
func TestE2EWorkspaceMasksSurviveTheAgentsRestart(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	f.pipe("stored-5c1e07", "secret", "set", "TOKEN")
	run := f.submit(`
workspace: continue
defaults: { executor: process }
steps:
  - id: login
    secrets: [TOKEN]
    run: echo "fetched-$((6 * 7))x" | tee .env | slipway step mask; echo "$TOKEN" >>.env
  - { id: wait, run: 'echo "before: $(xargs <.env)"; until test -e ` + f.DataDir + `/agent/gate; do sleep 0.1; done; echo "after: $(xargs <.env)"' }
  - { id: last, run: 'echo "last: $(xargs <.env)"' }
`)
	f.awaitLog(run.ID+"/wait", "before:")
	f.restart()
	f.touch("gate")
	run = f.mustPass(f.wait(run.ID))
	f.expectLog(run, "wait", "before: *** ***", "after: *** ***")
	f.expectLog(run, "last", "last: *** ***")
}

// TestE2EWorkspaceRepeatsAStepThatSkipsAnArtifact has a stamp file that stands for a directory of artifacts.
func TestE2EWorkspaceRepeatsAStepThatSkipsAnArtifact(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	project := f.newRepo(map[string]string{".gitignore": "dist\nstamp\n", "app.js": "one\n"})
	const workflow = `
workspace: incremental
defaults: { executor: process }
steps:
  - { id: build, run: 'mkdir -p dist; cp app.js dist/app-$(cat app.js).js; test -e stamp || touch dist/vendor.js stamp' }
  - { id: pack, run: 'echo "dist=$(ls dist | xargs)."', artifacts: [dist] }
`
	f.mustPass(project.runIn(workflow))
	project.write(map[string]string{"app.js": "two\n"})
	run := f.mustPass(project.runIn(workflow))
	f.expectLog(run, "build", "workspace: clean build, because the incremental attempt may have had a wrong result")
	f.expectLog(run, "pack", "dist=app-two.js vendor.js.")
}

// TestE2EWorkspaceFollowsAMergeInAStep merges a branch that changes an option, which the build reads only once.
func TestE2EWorkspaceFollowsAMergeInAStep(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	const merge = "git -c user.name=ci -c user.email=ci@example.invalid merge -q --no-edit origin/base"
	const build = `test -e cache || cp options.txt cache; echo "option=$(cat cache)."`
	for name, steps := range map[string]string{
		"one-step":  fmt.Sprintf("[{ id: build, run: '%s; %s' }]", merge, build),
		"two-steps": fmt.Sprintf("[{ id: merge, run: '%s' }, { id: build, run: '%s' }]", merge, build),
	} {
		workflow := fmt.Sprintf("name: %s\nworkspace: incremental\ndefaults: { executor: process }\nsteps: %s", name, steps)
		project := f.newRepo(map[string]string{".gitignore": "cache\n", "options.txt": "off"})
		project.git("branch", "base")
		f.expectLog(f.mustPass(project.runIn(workflow)), "build", "option=off.")
		project.git("switch", "-q", "base")
		project.commit(map[string]string{"options.txt": "on"})
		project.git("switch", "-q", "-")
		f.expectLog(f.mustPass(project.runIn(workflow)), "build", "option=on.")
		f.expectLog(f.mustPass(project.runIn(workflow)), "build", "option=on.", "workspace: incremental from")
	}
}

// TestE2EWorkspaceStartsFromTheBranchsBase pushes a branch that is behind the default branch.
func TestE2EWorkspaceStartsFromTheBranchsBase(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	server := githubtest.Start(t, githubtest.App)
	p := newProject(t, f, server, server.Config())
	run := func(branch string, files map[string]string) *runJSON {
		commit := p.push(branch, files)
		f.eventually("the push starts a run", func() bool { return len(p.runs(commit)) > 0 })
		return f.mustPass(f.wait(p.onlyRun(commit).ID))
	}
	run("main", map[string]string{
		".slipway/ci.yaml": "on: push\nworkspace: incremental\nsteps: [{ id: build, executor: process, run: 'cat a.c >>out; xargs <out' }]",
		".gitignore":       "out\n", "a.c": "first\n",
	})
	run("main", map[string]string{"a.c": "base\n"})
	for i := range 2 {
		run("main", map[string]string{fmt.Sprintf("new%d.c", i): "new\n"})
	}
	p.work.Git("checkout", "-q", "--detach", "HEAD~2")
	f.expectLog(run("behind", map[string]string{"a.c": "branch\n"}), "build", "incremental from run ci#2; 1 of 3 sources changed", "base branch")
}

// TestE2EServiceBuildsFromTheWorkspace replaces a committed placeholder before the step that a service file adds.
// The first stage copies a secret, so its cache must not reach the registry.
func TestE2EServiceBuildsFromTheWorkspace(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	f := startFleet(t)
	t.Cleanup(func() { f.stop() }) // which stops the engines
	f.pipe("stored-5c1e07", "secret", "set", "TOKEN")
	server := githubtest.Start(t, githubtest.App)
	p := newProject(t, f, server, server.Config())
	commit := p.push("main", map[string]string{
		".slipway/ci.yaml": strings.ReplaceAll(`
on: push
workspace: continue
steps: [{ id: bundle, image: BUSYBOX, pull: never, secrets: [TOKEN], run: 'cp /bin/busybox .; echo bundle >app.js; echo $TOKEN >.npmrc' }]
`, "BUSYBOX", busybox),
		".slipway/service.yaml": "service: app\nbuild: .\nrelease: ci\ndeploy: {}\n",
		"Dockerfile": `FROM scratch AS first
COPY busybox app.js .npmrc /
RUN ["/busybox", "grep", "bundle", "/app.js"]
FROM scratch
COPY --from=first /app.js /
`,
		"app.js": "placeholder\n",
	})
	f.eventually("the push starts a run", func() bool { return len(p.runs(commit)) > 0 })
	f.expectLog(f.mustPass(f.wait(p.onlyRun(commit).ID)), "image", "workspace: continues step bundle")
	tags := f.must("image", "ls", "app", "-o", "json").stdout
	if !strings.Contains(tags, "cache-protected") || strings.Contains(tags, "cache-protected-first") {
		t.Errorf("the registry should have only the image's cache:\n%s", tags)
	}
}
