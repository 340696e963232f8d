//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// trySettleTime separates two timed commands, so that neither pays for the other's clean-up in the background.
const trySettleTime = time.Second

// benchCheckout stands in for actions/checkout. act copies the directory in place of that action.
const benchCheckout = `runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git init -q
        git fetch -q --depth 1 "http://x-access-token:${{ github.token }}@slipway.localhost/$GITHUB_REPOSITORY" $GITHUB_SHA
        git checkout -q FETCH_HEAD
`

// tryProject is a repository that BenchmarkTry times.
type tryProject struct {
	name  string
	jobs  int
	files int
}

// BenchmarkTry compares a second `slipway try` with act, for jobs that print one line. Its cases are
// USER/PROJECT/FLEET, where the fleet is either running or must start.
func BenchmarkTry(b *testing.B) {
	needs.Root(b)
	needs.Image(b, actionsImage)
	needs.Program(b, "act")
	projects := []tryProject{{name: "trivial", jobs: 1}, {name: "five-jobs", jobs: 5}, {name: "50000-files", jobs: 1, files: 50_000}}
	for _, user := range []string{"user", "root"} {
		b.Run(user, func(b *testing.B) {
			for _, project := range projects {
				b.Run(project.name, func(b *testing.B) {
					bench := startTryBench(b, user == "root", project)
					b.Run("running", func(b *testing.B) { bench.compare(b, "SLIPWAY_URL="+bench.f.URL, "SLIPWAY_TOKEN="+bench.f.token) })
					bench.f.leaveToTry()
					b.Run("starting", func(b *testing.B) { bench.compare(b) })
				})
			}
		})
	}
}

// tryBench is a project of a fleet's user, who also has act.
type tryBench struct {
	*repo
	jobs int
	// prefix precedes the user's commands, and slipway is that user's binary.
	prefix, slipway string
}

func startTryBench(b *testing.B, isRoot bool, project tryProject) *tryBench {
	var options []option
	if !isRoot {
		options = append(options, withoutRoot)
	}
	f := configureActions(b, startFleet(b, options...))
	f.publish("actions/checkout", map[string]string{"action.yml": benchCheckout}, "v4")
	bench := &tryBench{repo: &repo{f.fleet, f.path("project")}, jobs: project.jobs, slipway: f.bin}
	if f.unprivileged {
		bench.prefix = asUser
		bench.slipway = f.path("bin/slipway")
	}

	steps := "run: 'echo tested $((6 * 7))'"
	if project.files > 0 {
		steps = "uses: actions/checkout@v4, run: test -s src/0/0.txt, " + steps
	}
	var workflow strings.Builder
	workflow.WriteString("on: pull_request\njobs:\n")
	for i := range project.jobs {
		fmt.Fprintf(&workflow, "  test%d: { runs-on: ubuntu-latest, steps: [%s] }\n", i, steps)
	}
	files := map[string]string{".github/workflows/ci.yml": workflow.String()}
	for i := range project.files {
		files[fmt.Sprintf("src/%d/%d.txt", i/100, i)] = strings.Repeat(fmt.Sprintln("a line of file", i), 50)
	}
	bench.write(files)
	const install = `cp "$1" "$2"/act; chown -R --reference "$2" "$2"/project`
	f.finish(exec.Command("sh", "-ec", install, "sh", needs.Program(b, "act"), f.home)).want(b, 0)
	bench.shell("git init -q -b main; git add -A; git -c gc.auto=0 commit -qm Start; git gc -q").want(b, 0)
	return bench
}

func (t *tryBench) shell(script string, env ...string) result {
	cmd := exec.Command("sh", "-ec", "exec "+t.prefix+`sh -ec "$0" 2>&1`, script)
	cmd.Dir = t.dir
	cmd.Env = t.f.environ(slices.Concat(t.f.env, env, []string{"ACT_DISABLE_VERSION_CHECK=1"})...)
	return t.f.finish(cmd)
}

// seconds changes a file, and times a command that must run every job.
func (t *tryBench) seconds(b *testing.B, command string, env []string) float64 {
	err := os.WriteFile(t.dir+"/change", fmt.Append(nil, time.Now()), 0o644)
	if err != nil {
		b.Fatal(err)
	}
	retry.Pause(b.Context(), trySettleTime)
	began := time.Now()
	res := t.shell(command, env...)
	took := time.Since(began)
	if res.code != 0 || strings.Count(res.stdout, "tested 42") < t.jobs {
		b.Fatal(res)
	}
	return took.Seconds()
}

// compare alternates both commands, and reports the medians without the first round.
func (t *tryBench) compare(b *testing.B, env ...string) {
	try := t.slipway + " try"
	act := t.f.path("act") + " pull_request --pull=false --no-cache-server --artifact-server-addr 127.0.0.1 -P ubuntu-latest=" + actionsImage
	t.seconds(b, try, env)
	t.seconds(b, act, env)
	var tries, acts []float64
	for b.Loop() {
		tries = append(tries, t.seconds(b, try, env))
		acts = append(acts, t.seconds(b, act, env))
	}
	median := func(times []float64) float64 { return slices.Sorted(slices.Values(times))[len(times)/2] }
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(tries), "try-s")
	b.ReportMetric(median(acts), "act-s")
	b.ReportMetric(median(tries)/median(acts), "ratio")
}
