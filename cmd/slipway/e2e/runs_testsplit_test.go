//go:build e2e

package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Each shard lists the tests in its own order and workspace. The report says that "slow one" takes as long as all others.
const splitWorkflow = `
name: split
timeout: 2m
defaults: { WHERE }
steps:
  - id: unit
    shards: 2
    tests: junit.xml
    run: |
      order=; if [ "$SHARD_INDEX" = 1 ]; then order=-r; fi
      printf '%s\r\n' a b "$SLIPWAY_WORKSPACE/c" 'slow one' EXTRA | sort $order | slipway step split > share
      while read -r test; do
        seconds=1; if [ "$test" = 'slow one' ]; then seconds=60; fi
        echo "ran:$SHARD_INDEX:${test##*/}:" >&2
        echo "<testcase file='$test' name='case' time='$seconds'/>"
      done < share > cases
      echo "<testsuite>$(cat cases)</testsuite>" > junit.xml
`

func splitWorkflowWith(where, extra string) string {
	return strings.NewReplacer("WHERE", where, "EXTRA", extra).Replace(splitWorkflow)
}

// wantSplit checks which shard has run which test, as SHARD:TEST, and that the output has a note.
func wantSplit(t *testing.T, res result, note string, want ...string) {
	t.Helper()
	var got []string
	for _, m := range regexp.MustCompile(`ran:(\d:[a-z ]+):`).FindAllStringSubmatch(res.stdout+res.stderr, -1) {
		got = append(got, m[1])
	}
	slices.Sort(got)
	if res.code != 0 || !slices.Equal(got, want) || !strings.Contains(res.stdout+res.stderr, note) {
		t.Fatalf("got %q, want %q and %q: %s", got, want, note, res)
	}
}

// splitByCount runs splitWorkflow for the first time, and returns the run.
func splitByCount(t *testing.T, f *fleet) string {
	t.Helper()
	res := f.submitText(splitWorkflowWith("executor: process", ""), "--follow")
	wantSplit(t, res, "split 4 tests by count", "0:a", "0:c", "1:b", "1:slow one")
	return strings.TrimSpace(f.must("runs", "show", "-o", "name").stdout)
}

// splitByDurations checks that a new run uses the durations of the first, and that a retry of the first keeps its plan.
func splitByDurations(t *testing.T, f *fleet, where, first string) {
	t.Helper()
	res := f.submitText(splitWorkflowWith(where, "new"), "--follow")
	wantSplit(t, res, "4 timed in "+first, "0:slow one", "1:a", "1:b", "1:c", "1:new")
	wantSplit(t, f.do("runs", "retry", first, "--step", "unit-1", "--follow"), "by count", "1:b", "1:slow one")
}

// checkTestSplit runs `slipway step split` as the agent's binary and as the init of a container.
func checkTestSplit(t *testing.T, f *fleet) {
	first := splitByCount(t, f)
	splitByDurations(t, f, "image: "+busybox+", pull: never", first)

	// The pipeline hides the exit code from the shell, but not from the agent.
	res := f.submitText(`
timeout: 2m
defaults: { executor: process, shell: sh -e } # without pipefail, only the agent notices
steps:
  - { id: differs, shards: 2, run: 'slipway step split a b "only-$SHARD_INDEX" | cat' }
  - { id: typo, needs: [], run: slipway step split --nul a | cat }
`, "--follow")
	output := res.stdout + res.stderr
	if res.code != 1 || !strings.Contains(output, "must list the same tests") {
		t.Errorf("with different lists: %s", res)
	}
	if shown := f.must("runs", "show", "-o", "json").stdout; strings.Count(shown, `"test_split"`) < 4 {
		t.Errorf("two steps and their attempts should have the reason test_split: %s", shown)
	}
}
