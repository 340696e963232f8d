//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// TestE2EWorkspaceHistories pushes a random history of several branches to a linked repository, whose workflow runs
// Make, Ninja and Cargo with `workspace: incremental` on three agents. Each step must print what a clean build prints,
// and compile no more than the same commands do in one plain directory after `git checkout`. It may find only the
// files of the runs that the rules select: none in a protected run, and none that followed a protected run's secret
// or masked value. Every step prints the files that have those values, and no log may show one.
//
// The seed decides the history and which hosts are drained, but not the placement or the timing.
//
//test:suite e2e chaos
//test:once
//test:long
func TestE2EWorkspaceHistories(t *testing.T) {
	needs.Image(t, busybox)
	for _, program := range []string{"cc", "make", "ninja", "cargo", "rustc"} {
		needs.Program(t, program)
	}
	minimum, maximum := 18, 18
	if testkit.Full() {
		minimum, maximum = 60, 150
	}
	h := startWorkspaceHistory(t)
	defer t.Logf("covered: %v", h.covered)
	plan := &historyPlan{random: rand.New(rand.NewPCG(testkit.Seed(t), 0))}

	// The judges of one run work during the next, so that files from a fast host are still ahead when that starts.
	var last *historyRun
	for len(plan.runs) < minimum || (len(plan.runs) < maximum && len(h.missing()) > 0) {
		r := plan.next()
		h.drainSome(plan.random)
		h.push(r)
		if last != nil {
			h.judge(last)
		}
		h.await(r)
		last = r
	}
	h.judge(last)
	if testkit.Full() && len(h.missing()) > 0 {
		t.Errorf("the test proves too little: it lacks %q", h.missing())
	}
}

// plantedValue starts the secret and each masked value.
const plantedValue = "planted-"

var historyHosts = []string{"h1", "h2", "h3"}

// workspaceHistory has a linked repository, a fleet of three agents, and the directories of the judges.
type workspaceHistory struct {
	*project
	image string
	// path finds the real Cargo first, because rustup's proxy needs the user's home.
	path string
	// dir has Cargo's home, the judges' directories, and a copy of the plain one after each passed run.
	dir     string
	covered map[historyEvent]int
}

func startWorkspaceHistory(t *testing.T) *workspaceHistory {
	t.Helper()
	f := startFleet(t, noDocker())
	f.must("agent", "drain", strings.TrimSpace(f.must("agent", "ls", "-o", "name").stdout))
	for _, name := range historyHosts {
		f.kit(f.path(name))
		f.launch(&host{bin: f.bin, name: name, dir: f.path(name), executors: "process,docker"}, true)
	}
	f.pipe(plantedValue+"signing-key", "secret", "set", "KEY") // branches get it too, so only the trust level withholds the files
	server := githubtest.Start(t, githubtest.App)
	h := &workspaceHistory{
		project: newProject(t, f, server, server.Config()),
		image:   "slipway-test/make:" + id.New(), dir: t.TempDir(), covered: map[historyEvent]int{},
	}
	h.path = strings.TrimSpace(h.shell(h.dir, nil, "rustc --print sysroot")) + "/bin:" + os.Getenv("PATH")
	h.shell(t.TempDir(), nil, `programs=$(which make find touch)
		install -D -t root/usr/local/bin $programs
		for library in $(ldd $programs | grep -oE '\s/[^ ]*\.so[^ ]*' | sort -u); do install -D "$library" "root$library"; done
		printf 'FROM %s\nCOPY root /\nLABEL name=%s\n' "$1" "$2" >Dockerfile
		docker build -q -t "$2" .`, busybox, h.image)
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", "--force", h.image).Run() })
	return h
}

func (h *workspaceHistory) shell(dir string, env []string, script string, args ...string) string {
	h.t.Helper()
	cmd := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...)
	cmd.Dir = dir
	cmd.Env = env
	out, err := cmd.CombinedOutput()
	if err != nil {
		h.t.Fatalf("%s %q: %v\n%s", script, args, err, out)
	}
	return string(out)
}

// missing returns the events that no run has covered yet.
func (h *workspaceHistory) missing() []historyEvent {
	all := slices.Compact(slices.Concat(historyChanges, historyIncidents, historyOutcomes))
	return slices.DeleteFunc(all, func(e historyEvent) bool { return h.covered[e] > 0 })
}

// drainSome leaves one to three hosts for the next run. Tags cannot move a step, because they are a condition of its files.
func (h *workspaceHistory) drainSome(random *rand.Rand) {
	ready := 1 + random.IntN(len(historyHosts))
	for place, i := range random.Perm(len(historyHosts)) {
		method := "AdminService/DrainAgent"
		if place < ready {
			method = "AdminService/ResumeAgent"
		}
		err := h.f.api().call(method, map[string]any{"agent": historyHosts[i]}, &struct{}{})
		if err != nil {
			h.t.Fatal(err)
		}
	}
}

// files returns all tracked files of a run's commit.
func (h *workspaceHistory) files(r *historyRun) map[string]string {
	var yaml strings.Builder
	yaml.WriteString("on: { push: }\ntimeout: 10m\nworkspace: incremental\n")
	yaml.WriteString("incremental_paths: ['**/*.{c,h,rs}', plan, .slipway]\nsteps:\n")
	for _, s := range historySteps {
		fmt.Fprintf(&yaml, "  - id: %s\n    needs: [%s]\n    run: sh step.sh %[1]s %[3]s\n", s.id, strings.Join(s.needs, ", "), strings.Join(s.targets, " "))
		if s.container {
			fmt.Fprintf(&yaml, "    image: %s\n    env: { FLAVOR: %q }\n", h.image, r.flavor(s))
		} else {
			fmt.Fprintf(&yaml, "    executor: process\n    env: { FLAVOR: %q, PATH: %q, CARGO_HOME: %q }\n", r.flavor(s), h.path, h.dir+"/cargo")
		}
		if s.secret {
			yaml.WriteString("    secrets: { KEY: }\n")
		}
	}
	files := maps.Clone(r.sources)
	files[".slipway/ci.yaml"] = yaml.String()
	files["plan"] = r.plan()
	return files
}

func (h *workspaceHistory) push(r *historyRun) {
	files := h.files(r)
	if r.parent != nil {
		h.work.Git("checkout", "-q", "--detach", r.parent.commit)
		for name := range r.parent.sources {
			files[name] = r.sources[name] // an empty text deletes the file
		}
	}
	r.commit = h.project.push(r.branch, files)
}

// await waits until a run has ended as planned.
func (h *workspaceHistory) await(r *historyRun) {
	h.f.eventually("the push starts a run", func() bool { return len(h.runs(r.commit)) > 0 })
	started := h.onlyRun(r.commit)
	r.id = started.ID
	if (started.Trust == "protected") != r.protected() {
		h.t.Fatalf("%s has the trust level %s", r, started.Trust)
	}
	var got struct {
		Run struct {
			runJSON
			Number int
		}
	}
	canceled := false
	testkit.Within(h.t, 3*testkit.Timeout, r.String()+" finishes", func() bool {
		if r.incident == incidentCancel && !canceled && strings.Contains(h.f.currentLog(r.id, r.victim), "holding") {
			h.f.must("runs", "cancel", r.id)
			canceled = true
		}
		err := h.f.api().call("RunService/GetRun", map[string]any{"run": r.id}, &got)
		return err == nil && got.Run.Final
	}, func() any { return h.f.do("runs", "show", r.id) })
	r.number = got.Run.Number
	if got.Run.State != r.state() {
		h.t.Fatalf("%s has %s:\n%s", r, got.Run.State, h.f.allLogs(&got.Run.runJSON))
	}
}

// historyOutput is what step.sh has printed.
type historyOutput string

var (
	resultInLog   = regexp.MustCompile(`(?m)^result .*`)
	compiledInLog = regexp.MustCompile(`(?m)^(?:compiled| +Compiling) (\S+)`)
	foundInLog    = regexp.MustCompile(`(?m)^found (out/marks|untracked)/(\w+)\.(\S+)`)
	startInLog    = regexp.MustCompile(`(?m)^workspace: .*`)
)

func (o historyOutput) results() string {
	return strings.Join(resultInLog.FindAllString(string(o), -1), "\n")
}

func (o historyOutput) compiled() (names []string) {
	for _, match := range compiledInLog.FindAllStringSubmatch(string(o), -1) {
		names = append(names, match[1])
	}
	return names
}

// runSteps runs all steps in one directory, without Slipway.
func (h *workspaceHistory) runSteps(r *historyRun, judge string) map[string]historyOutput {
	outputs := map[string]historyOutput{}
	for _, s := range historySteps {
		env := []string{"JUDGE=" + judge, "FLAVOR=" + r.flavor(s), "PATH=" + h.path, "CARGO_HOME=" + h.dir + "/cargo"}
		outputs[s.id] = historyOutput(h.shell(filepath.Join(h.dir, judge), env, `sh step.sh "$@"`, append([]string{s.id}, s.targets...)...))
	}
	return outputs
}

func (h *workspaceHistory) clone(r *historyRun, judge string) {
	h.shell(h.dir, h.f.environ(), `rm -rf "$1"; git clone -q --shared --no-checkout "$2" "$1"; git -C "$1" checkout -q "$3"`, judge, h.work.Dir, r.commit)
}

// buildClean runs the steps in a new clone.
func (h *workspaceHistory) buildClean(r *historyRun) map[string]historyOutput {
	h.clone(r, "clean")
	return h.runSteps(r, "clean")
}

// buildPlain checks out a run's commit in the directory that the earlier run left, and runs the steps there.
// It first deletes the outputs of those steps that may build clean.
func (h *workspaceHistory) buildPlain(r *historyRun) map[string]historyOutput {
	if r.allClean() {
		h.clone(r, "plain")
	} else {
		h.shell(h.dir, h.f.environ(), `rm -rf plain; cp -a "$1" plain; cd plain; git update-index -q --refresh; git checkout -q "$2"`, r.earlier.name, r.commit)
	}
	for _, s := range historySteps {
		tool, target, _ := strings.Cut(s.owns, "_")
		// Ninja has one log for a directory. The ancestor's wins, and lacks the targets that only a later step builds.
		unlogged := s.owns == "ninja_check"
		switch {
		case r.start(s) == startIncremental && !unlogged:
		case target == "app":
			h.shell(h.dir, nil, `rm -rf "plain/out/$1"`, tool)
		case target == "check":
			h.shell(h.dir, nil, `rm -rf "plain/out/$1"/check* "plain/out/$1"/debug/.fingerprint/check-*`, tool)
		}
	}
	outputs := h.runSteps(r, "plain")
	h.shell(h.dir, nil, `mv plain "$1"`, r.name)
	return outputs
}

// judge checks each step of a run that has built its targets, and ends the test at the first run with a problem.
func (h *workspaceHistory) judge(r *historyRun) {
	clean := h.buildClean(r)
	plain := h.buildPlain(r)
	run := h.f.show(r.id)
	var problems []string
	for _, s := range historySteps {
		step := run.step(h.t, s.id)
		if step.State != "passed" && s.id != r.victim {
			continue
		}
		r.hosts[s.id] = step.last(h.t).Agent
		got := historyOutput(h.f.currentLog(r.id, s.id))
		found := slices.Concat(h.checkStart(r, s), checkFoundFiles(r, s, got))
		if strings.Contains(string(got), plantedValue) {
			found = append(found, "its log has a secret or a masked value")
		}
		if s.followsSecret() && !s.secret && !s.masks && !strings.Contains(string(got), "has ***") {
			found = append(found, "it has not printed the value of its ancestor")
		}
		if plain[s.id].results() != clean[s.id].results() {
			h.t.Fatalf("the judges disagree on step %s of %s:\n%s\n%s", s.id, r, plain[s.id], clean[s.id])
		}
		if got.results() != clean[s.id].results() {
			found = append(found, fmt.Sprintf("it printed\n%s\nbut a clean build prints\n%s", got.results(), clean[s.id].results()))
		}
		if len(got.compiled()) > len(plain[s.id].compiled()) {
			found = append(found, fmt.Sprintf("it compiled %v, but a plain directory only %v", got.compiled(), plain[s.id].compiled()))
		}
		for _, problem := range found {
			problems = append(problems, fmt.Sprintf("step %s on %s: %s", s.id, r.hosts[s.id], problem))
		}
		h.countStep(r, s, len(got.compiled()), len(clean[s.id].compiled()))
	}
	if len(problems) > 0 {
		h.t.Fatalf("%s, whose earlier run is %v:\n%s\n\n%s", r, r.earlier, strings.Join(problems, "\n"), h.f.allLogs(run))
	}
	h.t.Logf("%s matches", r)
	for _, event := range r.events() {
		h.covered[event]++
	}
}

// checkStart compares the log's line about the workspace with the prediction.
func (h *workspaceHistory) checkStart(r *historyRun, s historyStep) (problems []string) {
	line := startInLog.FindString(h.f.currentLog(r.id, s.id))
	incremental := strings.Contains(line, "incremental from")
	want := r.start(s)
	if want != startEither && incremental != (want == startIncremental) {
		return []string{fmt.Sprintf("want %s, but the log says %q", want, line)}
	}
	hasEarlierFiles := slices.ContainsFunc(s.withAncestors(), func(a historyStep) bool { return r.start(a) == startIncremental })
	if hasEarlierFiles && strings.Contains(line, "clean build") {
		return []string{fmt.Sprintf("it has files of an earlier run, but the log says %q", line)}
	}
	if !incremental {
		return nil
	}
	files := h.files(r)
	before := h.files(r.earlier)
	changed := 0
	for name, text := range files {
		if before[name] != text {
			changed++
		}
	}
	text := fmt.Sprintf("incremental from run ci#%d; %d of %d sources changed", r.earlier.number, changed, len(files))
	if !strings.Contains(line, text) {
		return []string{fmt.Sprintf("want %q, but the log says %q", text, line)}
	}
	return nil
}

// checkFoundFiles requires the marks of all ancestors, and allows only those others that the rules let return.
func checkFoundFiles(r *historyRun, s historyStep, got historyOutput) (problems []string) {
	for _, match := range foundInLog.FindAllStringSubmatch(string(got), -1) {
		ignored, run, writer := match[1] != "untracked", match[2], match[3]
		fromAncestor := run == r.name && writer != s.id && s.follows(writer)
		returned := ignored && r.mayFind(s, run, writer)
		if !fromAncestor && !returned {
			problems = append(problems, "it must not have "+match[0])
		}
	}
	var required []string
	for _, ancestor := range s.withAncestors()[1:] {
		required = append(required, "out/marks/"+r.name+"."+ancestor.id, "untracked/"+r.name+"."+ancestor.id)
	}
	if r.start(s) == startIncremental {
		required = append(required, "out/marks/"+r.earlier.name+"."+s.id)
	}
	for _, file := range required {
		if !strings.Contains(string(got), "found "+file+"\n") {
			problems = append(problems, "it lacks "+file)
		}
	}
	return problems
}

func (h *workspaceHistory) countStep(r *historyRun, s historyStep, compiled, all int) {
	if r.start(s) == startIncremental && r.hosts[s.id] != r.earlier.hosts[s.id] {
		h.covered[filesMoved]++
	}
	if slices.ContainsFunc(s.needs, func(need string) bool { return r.hosts[need] != r.hosts[s.id] }) {
		h.covered[ancestorMoved]++
	}
	if compiled > 0 && compiled < all {
		h.covered[compilesSaved]++
	}
}
