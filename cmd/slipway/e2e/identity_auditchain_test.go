//go:build e2e

package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

//test:suite e2e core
//test:once
func TestE2EAuditExportAndTrace(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	repo := f.newRepo(map[string]string{
		"junit.xml":              `<testsuite name="s"><testcase name="one"/></testsuite>`,
		".slipway/workflow.yaml": `steps: [{ id: unit, executor: process, timeout: 5m, run: "echo $SLIPWAY_SHA", tests: junit.xml }]`,
	})
	var r *runJSON
	f.in(repo.dir, "run", "-o", "json").decode(t, &r)
	f.wait(r.ID)
	key, first := f.write("audit.key", f.must("audit", "key").stdout), f.write("first.jsonl", f.must("audit", "export").stdout)
	f.restart()

	sha := regexp.MustCompile(`(?m)^[0-9a-f]{40}$`).FindString(f.rawLog(r.ID + "/unit"))
	var trace struct{ Events []struct{ Action string } }
	f.must("trace", fmt.Sprintf("%.7s", sha), "-o", "json").decode(t, &trace)
	var actions []string
	for _, e := range trace.Events {
		actions = append(actions, e.Action)
	}
	if !slices.Equal(actions, []string{"run.create", "step.tests", "run.finish"}) {
		t.Errorf("the trace is %v", actions)
	}
	if table := f.must("trace", sha).stdout; !strings.Contains(table, "1 passed, 0 failed") {
		t.Errorf("the table lacks the tests:\n%s", table)
	}
	f.code(5, []string{"no runs or audit entries"}, "trace", strings.Repeat("0", 40))

	f.must("tenant", "create", "shop")
	export := f.must("audit", "export").stdout
	f.stop()
	f.must("audit", "verify", f.write("second.jsonl", export), "--key", key, "--previous", first)
	edited := f.write("edited.jsonl", strings.Replace(export, `"tenant":"shop"`, `"tenant":"shoe"`, 1))
	if res := f.do("audit", "verify", edited, "--key", key); res.code != 1 || !strings.Contains(res.stdout, "was changed") {
		t.Errorf("an edited export: %s", res)
	}
}
