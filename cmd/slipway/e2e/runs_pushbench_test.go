//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

var (
	pushRounds = flag.Int("push.rounds", 3, "interleaved rounds of BenchmarkPush")
	pushFiles  = flag.Int("push.files", 20_000, "files that BenchmarkPush moves to another host, and compares with a tenth as many")
	pushBase   = flag.String("push.base", "", "absolute path of the slipway binary whose fresh steps BenchmarkPush compares with")
)

const (
	// pushImage is built by .ci/install/push-bench-image.
	pushImage = "slipway-test/push-bench:large"
	// pushFileSize is the mean size of a generated file, in bytes.
	pushFileSize = 8 << 10
)

// pushBench adds runs of a repository to the helpers of BenchmarkCaches.
type pushBench struct{ *cacheBench }

// BenchmarkPush times a build step and a test step after a one-line change, beside the same commands in a warm directory.
// Its other parts measure another host, ten times the files, and what workspaces cost a step that does not use them.
func BenchmarkPush(b *testing.B) {
	if *pushRounds < 1 || *pushFiles < 10 {
		b.Fatal("the benchmark needs at least 10 files and one round")
	}
	part := func(name string, measure func(*pushBench)) {
		b.Run(name, func(b *testing.B) {
			measure(&pushBench{&cacheBench{b: b, times: map[string][]float64{}}})
			b.ReportMetric(0, "ns/op")
		})
	}
	for _, project := range pushProjects {
		part(project.name, func(p *pushBench) { p.measureProject(project) })
	}
	part("other-host", (*pushBench).measureOtherHost)
	part("tenfold", (*pushBench).measureTenfold)
	part("fresh-step", (*pushBench).measureFreshStep)
}

// pushRun is a passed run, with the time from the start of `slipway run` until its result.
type pushRun struct {
	*runJSON
	began time.Time
	took  time.Duration
}

// submit runs a workflow for the repository's last commit. It returns once the run is final, so that its uploads overlap no other.
func (p *pushBench) submit(code *repo, workflow string) pushRun {
	f := code.f
	file := f.workflow(workflow)
	syscall.Sync()
	r := pushRun{runJSON: &runJSON{}, began: time.Now()}
	f.in(code.dir, "run", "-f", file, "-o", "json").want(p.b, 0).decode(p.b, r.runJSON)
	for !r.Final {
		<-time.After(20*time.Millisecond + time.Since(r.began)/20) // the result's time does not depend on the polls
		r.runJSON = f.show(r.ID)
	}
	if r.State != "passed" {
		p.b.Fatalf("the run has %s:\n%s", r.State, f.allLogs(r.runJSON))
	}
	r.took = r.FinishedAt.Sub(r.began)
	if testing.Verbose() {
		fmt.Print(f.do("logs", r.ID, "--timestamps").stdout)
	}
	return r
}

// requireIncremental keeps a clean build from being measured in place of an incremental one.
func (p *pushBench) requireIncremental(f *fleet, r pushRun) {
	if !strings.Contains(f.currentLog(r.ID, "build"), "workspace: incremental from") {
		p.b.Fatalf("the build was not incremental:\n%s", f.allLogs(r.runJSON))
	}
}

// medians prints the median and the range of each kind of time.
func (p *pushBench) medians() map[string]float64 {
	medians := reportMedians(p.b, p.times)
	for _, kind := range slices.Sorted(maps.Keys(medians)) {
		fmt.Printf("%-20s %8.3f s  (%.3f to %.3f)\n", kind, medians[kind], slices.Min(p.times[kind]), slices.Max(p.times[kind]))
	}
	return medians
}

func (p *pushBench) measureProject(project pushProject) {
	needs.Image(p.b, pushImage)
	f := startFleet(p.b, withFlags("--no-private-engines"))
	code := f.newRepo(nil)
	project.create(p, code)
	if project.prepare != "" {
		p.shell(nil, `docker run --rm --volume "$1:/workspace" --workdir /workspace "$2" sh -ec "$3"`, code.dir, pushImage, project.prepare)
	}
	code.commit(nil)
	directory := &repo{f, f.path("directory")}
	code.git("clone", "-q", ".", directory.dir)

	ways := []string{"directory", "incremental", "fresh"}
	// The first round builds everything, and the second fills what only a repeated build does.
	for round := -2; round < *pushRounds; round++ {
		word := fmt.Sprint("change_", time.Now().UnixMilli())
		p.shell(nil, `echo "$2" >>"$1"`, filepath.Join(code.dir, project.file), fmt.Sprintf(project.line, word))
		code.commit(nil)
		for _, way := range ways {
			took, output := p.buildOneWay(project, way, code, directory, round > -2)
			if !strings.Contains(output, word) {
				p.b.Fatalf("%s did not test the change %s:\n%s", way, word, output)
			}
			if round >= 0 {
				p.record(way, took)
			}
		}
		ways = append(ways[1:], ways[0])
	}
	medians := p.medians()
	p.metric("incremental/directory", medians["incremental"]/medians["directory"])
	p.metric("fresh/directory", medians["fresh"]/medians["directory"])
}

// buildOneWay builds and tests the last commit, and returns the time and the tests' output.
func (p *pushBench) buildOneWay(project pushProject, way string, code, directory *repo, warm bool) (time.Duration, string) {
	env := map[string]string{}
	maps.Copy(env, project.env)
	if way != "fresh" {
		maps.Copy(env, project.keepEnv)
	}
	if way != "directory" {
		r := p.submit(code, project.workflow(way, env))
		if warm && way == "incremental" {
			p.requireIncremental(code.f, r)
		}
		return r.took, code.f.currentLog(r.ID, "test")
	}
	directory.git("pull", "-q")
	args := []string{"run", "--rm", "--volume", directory.dir + ":/workspace", "--workdir", "/workspace"}
	if project.downloads != "" {
		args = append(args, "--volume", code.f.path("downloads")+":"+project.downloads)
	}
	for name, value := range env {
		args = append(args, "--env", name+"="+value)
	}
	args = append(args, pushImage, "sh", "-c", fmt.Sprintf("(%s) && (%s)", project.build, project.test))
	syscall.Sync()
	began := time.Now()
	output := p.shell(nil, `docker "$@"`, args...)
	return time.Since(began), output
}

// workflow returns the project's two steps with a workspace mode.
func (project pushProject) workflow(mode string, env map[string]string) string {
	var variables, caches []string
	for _, name := range slices.Sorted(maps.Keys(env)) {
		variables = append(variables, fmt.Sprintf("%s: %q", name, env[name]))
	}
	if project.downloads != "" {
		caches = append(caches, fmt.Sprintf("{ path: %s, key: downloads, mode: shared }", project.downloads))
	}
	text := fmt.Sprintf("name: %s\ntimeout: 30m\nworkspace: %[1]s\nenv: { %s }\n", mode, strings.Join(variables, ", "))
	if mode == "fresh" {
		text += "tool_cache: [" + project.toolCache + "]\n"
		for _, path := range project.snapshots {
			caches = append(caches, fmt.Sprintf("{ path: %s, key: %s, mode: snapshot }", path, filepath.Base(path)))
		}
	}
	return text + fmt.Sprintf(`checkout: { depth: 1 }
defaults: { image: %q, cache: [%s] }
steps:
  - { id: build, run: %q }
  - { id: test, run: %q }
`, pushImage, strings.Join(caches, ", "), project.build, project.test)
}

// copyProject has a build that copies a tree once, and afterwards one changed file. Its steps are processes.
type copyProject struct {
	*cacheFleet
	code   *repo
	source string
	files  int
}

// startCopyProject generates a tree, which git tracks if tracked is set, and builds it on the host "warm".
func (p *pushBench) startCopyProject(files int, tracked bool) *copyProject {
	f := &cacheFleet{fleet: startFleet(p.b, noDocker())}
	c := &copyProject{cacheFleet: f, code: f.newRepo(map[string]string{".gitignore": "/build/\n"}), source: p.b.TempDir(), files: files}
	f.warm = c.addHost("warm", "builder")
	p.tree = c.source
	if tracked {
		c.source = "src"
		p.tree = filepath.Join(c.code.dir, c.source)
	}
	p.list = filepath.Join(p.b.TempDir(), "files")
	p.writeTree(files, files*pushFileSize)
	for range 2 {
		p.changeCopyProject(c, "builder")
	}
	return c
}

// addHost starts an agent with a role. The step `build` cannot name a host, because other tags would make it build clean.
func (c *copyProject) addHost(name, role string) *host {
	c.kit(c.path(name))
	return c.launch(&host{bin: c.bin, name: name, dir: c.path(name), flags: []string{"--set", "tags=role=" + role}}, true)
}

// copyTimes are the parts of a run that are outside its scripts.
type copyTimes struct {
	pushRun
	before, between, after time.Duration
}

// changeCopyProject commits a change, builds it on a builder, and counts the files on a host with the role.
func (p *pushBench) changeCopyProject(c *copyProject, role string) copyTimes {
	c.code.commit(map[string]string{"change": time.Now().String()})
	step := func(id, role, script string) string {
		timed := "began=$(date +%s%N)\n" + script + "\necho script times: $began $(date +%s%N)"
		return fmt.Sprintf("  - { id: %s, executor: process, checkout: { depth: 1 }, tags: { role: %s }, run: %q }\n", id, role, timed)
	}
	r := p.submit(c.code, "name: copy\ntimeout: 30m\nworkspace: incremental\nincremental_paths: change\nsteps:\n"+
		step("build", "builder", fmt.Sprintf("test -d build || cp -r '%s' build; cp change build/", c.source))+
		step("test", role, fmt.Sprintf("cmp change build/change; test $(find build -type f | wc -l) = %d", c.files+1)))
	buildBegan, buildEnded := p.scriptTimes(c.cacheFleet, r.runJSON, "build")
	testBegan, testEnded := p.scriptTimes(c.cacheFleet, r.runJSON, "test")
	return copyTimes{r, buildBegan.Sub(r.began), testBegan.Sub(buildEnded), r.FinishedAt.Sub(testEnded)}
}

// measureOtherHost times how much longer a step waits on a new host than on the warm one: for the files of its
// ancestor, and for those of the earlier run.
func (p *pushBench) measureOtherHost() {
	needs.Program(p.b, "zstd")
	c := p.startCopyProject(*pushFiles, false)
	for round := range *pushRounds {
		warm := p.changeCopyProject(c, "builder")
		p.requireIncremental(c.fleet, warm.pushRun)

		tester := c.addHost(fmt.Sprint("tester", round), "tester")
		p.record("ancestor", p.changeCopyProject(c, "tester").between-warm.between)
		c.must("agent", "drain", tester.name)
		tester.end(syscall.SIGTERM)

		p.plain("plain", func(dir string) { p.plainTransfer(c.store(), dir) })

		// The new builder is the next round's warm host.
		previous := c.warm
		c.warm = c.addHost(fmt.Sprint("builder", round), "builder")
		c.must("agent", "drain", previous.name)
		moved := p.changeCopyProject(c, "builder")
		p.requireIncremental(c.fleet, moved.pushRun)
		p.record("earlier-run", moved.before-warm.before)
	}
	medians := p.medians()
	p.metric("ancestor/plain", medians["ancestor"]/medians["plain"])
	p.metric("earlier-run/plain", medians["earlier-run"]/medians["plain"])
}

// measureTenfold times what Slipway adds to the scripts of two projects, which have as many built files as sources.
func (p *pushBench) measureTenfold() {
	projects := map[string]*copyProject{"1x": p.startCopyProject(*pushFiles/10, true), "10x": p.startCopyProject(*pushFiles, true)}
	sizes := []string{"1x", "10x"}
	for range *pushRounds {
		for _, size := range sizes {
			times := p.changeCopyProject(projects[size], "builder")
			p.requireIncremental(projects[size].fleet, times.pushRun)
			p.record("added-"+size, times.before+times.between+times.after)
		}
		slices.Reverse(sizes)
	}
	medians := p.medians()
	p.metric("10x/1x", medians["added-10x"]/medians["added-1x"])
	for _, size := range []string{"1x", "10x"} {
		p.metric("MiB/agent-"+size, p.peakMiB(projects[size].warm))
	}
}

// measureFreshStep times a container step that only checks out the C project, under both binaries.
func (p *pushBench) measureFreshStep() {
	needs.Image(p.b, busybox)
	if *pushBase == "" {
		fmt.Println("fresh-step is left out, because it needs -push.base")
		p.b.SkipNow()
	}
	repos := map[string]*repo{
		"fresh": startFleet(p.b, withFlags("--no-private-engines")).newRepo(nil),
		"base":  startFleet(p.b, withFlags("--no-private-engines"), func(f *fleet) { f.bin = *pushBase }).newRepo(nil),
	}
	kinds := []string{"fresh", "base"}
	for _, code := range repos {
		createCProject(p, code)
	}
	for round := -1; round < 10**pushRounds; round++ { // such a short step needs more samples
		for _, kind := range kinds {
			repos[kind].commit(map[string]string{"change": fmt.Sprint(round)})
			r := p.submit(repos[kind], "name: fresh\ntimeout: 5m\nsteps: [{ id: s, image: '"+busybox+"', run: test -f src/check.c }]\n")
			if round >= 0 {
				p.record(kind, r.took)
			}
		}
		slices.Reverse(kinds)
	}
	medians := p.medians()
	p.metric("fresh/base", medians["fresh"]/medians["base"])
}
