//go:build e2e

package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// listing describes every entry of a workspace, except the times of directories that the runtime may touch.
const listing = `find . -path ./.git -prune -o -type d -exec stat -c '%n %a' {} + -o -exec stat -c '%N %a %s %y' {} + | sort; ` +
	`find . -path ./.git -prune -o -type f -exec md5sum {} + | sort`

// continuedWorkflow changes a workspace in every way, and lists it at the end of one step and at the start of the next.
const continuedWorkflow = `
timeout: 10m
workspace: continue
defaults: { WHERE }
steps:
  - id: change
    FIRST
    run: |
      mkdir -p out/deep/empty src/generated
      echo built >out/deep/app; ln out/deep/app out/linked; ln -s deep/app out/link; chmod 555 out/deep
      echo generated >src/generated/file; echo changed >src/a; chmod 600 src/b
      touch -r src/c out/time; echo x >src/c; touch -r out/time src/c
      rm -r docs; rm README; mkdir README; touch -d '2001-02-03 04:05:06' out/old
      touch .git/marker
      echo BEGIN; LISTING; echo END; echo "at=$(pwd) $SLIPWAY_WORKSPACE."
  - { id: apart, workspace: fresh, run: 'test ! -e out; test -f README; touch apart' }
  - id: check
    SECOND
    run: |
      echo BEGIN; LISTING; echo END; echo "at=$(pwd) $SLIPWAY_WORKSPACE."
      test -e .git/marker; test out/linked -ef out/deep/app
`

var workspaceSources = map[string]string{
	".gitignore": "out\n", "README": "text\n", "docs/guide/page": "page\n", "src/a": "a\n", "src/b": "b\n", "src/c": "c\n", "src/d": "d\n",
}

// runIn runs a workflow on the repository's commit.
func (r *repo) runIn(workflow string, flags ...string) *runJSON {
	r.f.t.Helper()
	r.commit(map[string]string{".slipway/ci.yaml": workflow})
	var run runJSON
	res := r.f.in(r.dir, append([]string{"run", "-o", "json"}, flags...)...)
	res.ends(r.f.t, 0)
	res.decode(r.f.t, &run)
	return r.f.wait(run.ID)
}

func (f *fleet) mustPass(run *runJSON) *runJSON {
	f.t.Helper()
	if run.State != "passed" {
		f.t.Fatalf("the run has %s:\n%s", run.State, f.allLogs(run))
	}
	return run
}

func (f *fleet) expectLog(run *runJSON, step string, texts ...string) {
	f.t.Helper()
	log := f.currentLog(run.ID, step)
	for _, text := range texts {
		if !strings.Contains(log, text) {
			f.t.Errorf("the log of step %s lacks %q:\n%s", step, text, log)
		}
	}
}

func (f *fleet) expectContinued(where, first, second string) *runJSON {
	f.t.Helper()
	workflow := strings.NewReplacer("WHERE", where, "FIRST", first, "SECOND", second, "LISTING", listing).Replace(continuedWorkflow)
	run := f.mustPass(f.newRepo(workspaceSources).runIn(workflow))
	listed := func(step string) string {
		_, rest, _ := strings.Cut(f.currentLog(run.ID, step), "BEGIN\n")
		files, _, _ := strings.Cut(rest, "END\n")
		return files
	}
	if !strings.Contains(listed("change"), "out/deep/app") || listed("check") != listed("change") {
		f.t.Errorf("%s: the first step has left\n%s\nand the last has got\n%s", where, listed("change"), listed("check"))
	}
	return run
}

func TestE2EWorkspaceContinues(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	f := startFleet(t)
	for _, name := range []string{"other", "third"} {
		f.kit(f.path(name))
		f.launch(&host{bin: f.bin, name: name, dir: f.path(name), executors: "docker,process"}, true)
	}
	const here, there = "tags: { host: other }", "tags: { host: third }"
	container := "image: " + busybox + ", pull: never"
	for _, second := range []string{here, there} {
		f.expectContinued("executor: process", here, second)
		run := f.expectContinued(container, here, second)
		f.expectLog(run, "check", "at=/workspace /workspace.", "workspace: continues step change on other")
	}
	f.expectContinued(container+`, user: "1234"`, here, there)
}

func TestE2EWorkspaceWithoutRoot(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	f := startFleet(t, withoutRoot)
	t.Cleanup(func() { f.stop() })
	for _, where := range []string{"executor: process", "image: " + busybox, "image: " + busybox + `, user: "1234"`} {
		f.passes(fmt.Sprintf(`
workspace: continue
defaults: { %s }
steps:
  - { id: write, run: 'mkdir -p out/private; echo one >out/private/file; chmod 400 out/private/file; chmod 500 out/private out' }
  - { id: append, run: 'test "$(stat -c %%a out/private/file)" = 400; cat out/private/file >both; echo two >>both' }
  - { id: read, run: 'test "$(xargs <both)" = "one two"' }
`, where))
	}
}

// TestE2EWorkspaceReachesEveryKindOfStep checks shards, uploaded steps, both engines, a build, artifacts and reports.
func TestE2EWorkspaceReachesEveryKindOfStep(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	needs.Image(t, dockerClients)
	f := startFleet(t)
	t.Cleanup(func() { f.stop() }) // which stops the engines
	project := f.newRepo(map[string]string{"Dockerfile": "FROM scratch\nCOPY busybox out/ /\n"})
	run := f.mustPass(project.runIn(strings.NewReplacer("BUSYBOX", busybox, "CLIENTS", dockerClients).Replace(`
timeout: 10m
workspace: continue
defaults: { image: BUSYBOX, pull: never }
steps:
  - id: make
    run: |
      mkdir -p out reports; echo "$SLIPWAY_RUN_ID" >out/app; cp /bin/busybox .; echo cached >out/deps/file
      echo '<testsuite><testcase name="first"/></testsuite>' >reports/first.xml
      echo '[{ id: uploaded, run: "touch out/uploaded" }]' | slipway step upload
    cache: { path: out/deps, key: deps, mode: shared }
    artifacts: [out/app]
    tests: reports/*.xml
  - id: shard
    shards: 2
    run: |
      test ! -e out/deps; touch out/shard-$SHARD_INDEX
      echo "<testsuite><testcase name='shard-$SHARD_INDEX'/></testsuite>" >reports/shard.xml
    tests: reports/*.xml
  - { id: image, build: . }
  - { id: copied, image: "${{ steps.image.outputs.ref }}", pull: always, command: [/busybox, cat, /app, /shard-0, /shard-1] }
  - id: engines
    image: CLIENTS
    matrix: { engine: [host, private] }
    docker: ${{ matrix.engine }}
    run: |
      tar -c busybox | docker import - "lister-$SLIPWAY_RUN_ID"
      echo "mounted=$(docker run --rm -v "$PWD/out:/in" "lister-$SLIPWAY_RUN_ID" /busybox ls /in | xargs)."
      docker rmi "lister-$SLIPWAY_RUN_ID"
`)))
	for _, step := range run.Steps[1:] {
		if strings.HasPrefix(step.ID, "engines") {
			f.expectLog(run, step.ID, "mounted=app shard-0 shard-1 uploaded.")
		}
		if strings.HasPrefix(step.ID, "shard") && len(step.last(t).Artifacts) != 1 {
			t.Errorf("step %s should report only its own tests: %+v", step.ID, step.last(t).Artifacts)
		}
	}
	f.expectLog(run, "copied", run.ID)
	app, _ := f.object(logPath(t, run.step(t, "make").last(t)).Artifact("out/app"))
	if string(app) != run.ID+"\n" {
		t.Errorf("the artifact has %q", app)
	}
}

// incrementalWorkflow builds as make would. Its test fails while an output from the file poison is left.
const incrementalWorkflow = `
timeout: 10m
workspace: incremental
incremental_paths: [src, poison]
defaults: { WHERE }
x-build: &build |
  mkdir -p out; built=
  for f in src/*; do [ out/${f#src/} -nt $f ] || { sleep 1; cp $f out/; built="$built ${f#src/}"; }; done
  echo "built=$built."; test ! -e unignored || echo "unignored=returned."
steps:
  - { id: build, run: *build, after: 'touch unignored; ! grep -q yes poison || touch out/poison' }
  - { id: again, run: *build }
  - { id: test, run: 'for f in src/*; do cmp $f out/${f#src/}; done; grep -q yes poison || test ! -e out/poison' }
`

func TestE2EWorkspaceBuildsIncrementally(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	f := startFleet(t)
	project := f.newRepo(map[string]string{".gitignore": "/out/\n", "src/a": "1\n", "src/b": "1\n", "poison": "no\n"})
	image := busybox
	push := func(files map[string]string, flags ...string) *runJSON {
		project.write(files)
		return project.runIn(strings.Replace(incrementalWorkflow, "WHERE", "pull: never, image: "+image, 1), flags...)
	}
	expect := func(run *runJSON, texts ...string) {
		t.Helper()
		f.expectLog(f.mustPass(run), "build", texts...)
		f.expectLog(run, "again", "built=.")
		if strings.Contains(f.currentLog(run.ID, "build"), "unignored=returned.") {
			t.Error("a file that git does not ignore has returned")
		}
	}
	expect(push(nil), "built= a b.", "workspace: clean build, because no earlier run has passed")
	run := push(map[string]string{"src/b": "2\n", "poison": "yes\n"})
	expect(run, "built= b.", "workspace: incremental from run ci#1; 2 of 5 sources changed")
	if !strings.Contains(f.must("runs", "show", run.ID, "-o", "json").stdout, "incremental from run ci#1; 2 of 5") {
		t.Error("the API does not describe the workspace")
	}

	poisoned := push(map[string]string{"poison": "no\n"})
	if poisoned.State != "failed" || !strings.Contains(f.do("runs", "show", poisoned.ID).stdout, " --clean") {
		t.Fatalf("the run should have failed, and offered a clean retry:\n%s", f.do("runs", "show", poisoned.ID))
	}
	f.do("step", "shell", poisoned.ID+"/test", "--no-run", "--", "test", "-e", "out/poison").ends(t, 0)
	f.must("runs", "retry", poisoned.ID, "--clean")
	expect(f.wait(poisoned.ID), "built= a b.", "because the run was retried with --clean")

	expect(push(nil), "built=.", "0 of 5 sources changed")
	expect(push(nil, "--no-cache"), "built= a b.", "--no-cache")
	project.git("mv", "src/a", "src/c")
	expect(push(nil), "built= b c.", `"src/a" has been deleted or renamed since run ci#5`)
	image = "slipway-test/workspace:" + strings.ToLower(run.ID)
	buildImage(t, image, "ENV RUN="+run.ID)
	expect(push(nil), "built= b c.", `".slipway/ci.yaml" is not in incremental_paths, and has changed since run ci#6`)
	buildImage(t, image, "ENV RUN=other-"+run.ID)
	expect(push(nil), "built= b c.", "the image differs from run ci#7")
}

func TestE2EWorkspaceFollowsItsCombination(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	f.passes(`
timeout: 10m
workspace: continue
defaults: { executor: process }
steps:
  - { id: build, matrix: { cc: [gcc, clang, tcc] }, run: 'echo $MATRIX_CC >app; touch $MATRIX_CC' }
  - { id: test, matrix: { cc: [gcc, clang], suite: [a, b] }, run: 'test $(cat app) = $MATRIX_CC; touch $MATRIX_SUITE' }
  - { id: pack, run: 'ls gcc clang tcc a b' }
`)
}

func TestE2EWorkspaceSurvivesTheAgentsRestart(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	gate := filepath.Join(f.DataDir, "agent", "gate")
	run := f.submit(`
timeout: 10m
workspace: continue
defaults: { executor: process }
steps:
  - { id: first, run: echo one >file }
  - { id: second, run: 'echo waiting; until test -e ` + gate + `; do sleep 0.1; done; echo two >>file', artifacts: [file] }
  - { id: third, run: 'echo "file=$(xargs <file)."' }
`)
	f.awaitLog(run.ID+"/second", "waiting")
	f.restart()
	f.touch("gate")
	run = f.mustPass(f.wait(run.ID))
	f.expectLog(run, "third", "file=one two.")
	if len(run.step(t, "second").Attempts) != 1 {
		t.Errorf("the step was repeated:\n%s", f.allLogs(run))
	}
}

// TestE2EWorkspaceOutlivesItsHosts runs every step on a host of its own, which then leaves.
func TestE2EWorkspaceOutlivesItsHosts(t *testing.T) {
	t.Parallel()
	f, driver := scalingFleet(t)
	f.must("pool", "scale", "burst", "--command", "local", "--max", "1", "--queue", "burst", "--single-use")
	project := f.newRepo(map[string]string{".gitignore": "out\n", "source.c": "1\n"})
	const workflow = `
timeout: 10m
workspace: incremental
defaults: { executor: process, queue: burst }
steps:
  - { id: build, run: 'cat source.c >>out' }
  - { id: test, run: 'echo "out=$(xargs <out)."' }
`
	f.expectLog(f.mustPass(project.runIn(workflow)), "test", "out=1.")
	f.eventually("the driver has no hosts", func() bool { return localHosts(driver) == 0 })
	project.write(map[string]string{"source.c": "2\n"})
	f.expectLog(f.mustPass(project.runIn(workflow)), "test", "out=1 2.")
}
