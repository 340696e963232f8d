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
)

// BenchmarkTry compares a warm `slipway try` on a machine without a fleet with act, for a workflow that prints one line.
func BenchmarkTry(b *testing.B) {
	needs.Root(b)
	needs.Image(b, actionsImage)
	act := needs.Program(b, "act")
	for _, user := range []string{"user", "root"} {
		b.Run(user, func(b *testing.B) {
			prefix, options := "", []option{}
			if user != "root" {
				prefix, options = asUser, []option{withoutRoot}
			}
			f := startFleet(b, options...)
			f.must("actions", "runner", "set", "ubuntu-*", "--image", actionsImage)
			f.leaveToTry()
			bin := f.bin
			if f.unprivileged {
				bin = f.path("bin/slipway")
			}
			project := &repo{f, f.path("project")}
			project.write(map[string]string{
				".github/workflows/ci.yml": "on: pull_request\njobs: { test: { runs-on: ubuntu-latest, steps: [run: 'echo tested $((6 * 7))'] } }",
			})
			shell := func(script string) *exec.Cmd {
				cmd := exec.Command("sh", "-ec", "exec "+prefix+`sh -ec "$0" 2>&1`, script)
				cmd.Dir, cmd.Env = project.dir, f.environ(append(f.env, "ACT_DISABLE_VERSION_CHECK=1")...)
				return cmd
			}
			const install = `cp "$1" "$2"/act; chown -R --reference "$2" "$2"/project`
			f.finish(exec.Command("sh", "-ec", install, "sh", act, f.home)).want(b, 0)
			f.finish(shell("git init -q -b main; git add -A; git commit -qm Start")).want(b, 0)
			commands := map[string]string{
				"try": bin + " try",
				"act": f.path("act") + " pull_request --pull=false --no-cache-server --artifact-server-addr 127.0.0.1 -P ubuntu-latest=" + actionsImage,
			}
			times := map[string][]float64{}
			timeBoth := func() {
				for _, name := range []string{"try", "act"} {
					err := os.WriteFile(project.dir+"/change", fmt.Append(nil, time.Now()), 0o644)
					if err != nil {
						b.Fatal(err)
					}
					began := time.Now()
					res := f.finish(shell(commands[name]))
					times[name] = append(times[name], time.Since(began).Seconds())
					if res.code != 0 || !strings.Contains(res.stdout, "tested 42") {
						b.Fatal(res)
					}
				}
			}
			timeBoth()
			clear(times)
			for b.Loop() {
				timeBoth()
			}
			median := func(name string) float64 { return slices.Sorted(slices.Values(times[name]))[len(times[name])/2] }
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(median("try"), "try-s")
			b.ReportMetric(median("act"), "act-s")
			b.ReportMetric(median("try")/median("act"), "ratio")
		})
	}
}
