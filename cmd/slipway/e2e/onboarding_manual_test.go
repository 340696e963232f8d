//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// examples returns the fenced blocks of one language on a page of the manual.
func examples(t testing.TB, page, language string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../../docs", page))
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllSubmatch(text, -1) {
		blocks = append(blocks, string(m[1]))
	}
	if len(blocks) == 0 {
		t.Fatalf("docs/%s has no %s example", page, language)
	}
	return blocks
}

// blockResult is what a shell block of a page must do.
type blockResult struct {
	output string // a regular expression
	code   int
	repeat bool // the page tells the reader to repeat the block
}

// followPage runs the blocks that follow `slipway dev` on a page, and returns the directory in which the reader ends.
func (f *fleet) followPage(page string, local *strings.Replacer, results []blockResult) string {
	t := f.t
	t.Helper()
	blocks := examples(t, page, "sh")
	if blocks[0] != "slipway dev\n" || len(blocks) != len(results)+1 {
		t.Fatalf("docs/%s has %d blocks and starts with %q; update its test", page, len(blocks), blocks[0])
	}
	dir := f.home
	for i, block := range blocks[1:] {
		want := results[i]
		var r result
		done := func() bool {
			r = f.attach(f.readerShell(dir, "trap 'pwd > ~/cwd' EXIT\n"+local.Replace(block))).end()
			return r.code == want.code && regexp.MustCompile(want.output).MatchString(r.stdout)
		}
		if want.repeat {
			f.eventually(block+"prints "+want.output, done)
		} else if !done() {
			t.Fatalf("want exit code %d and %q: %v", want.code, want.output, r)
		}
		cwd, err := os.ReadFile(f.path("cwd"))
		if err != nil {
			t.Fatal(err)
		}
		dir = strings.TrimSpace(string(cwd))
	}
	return dir
}

// readerShell runs a script as a reader of the manual does: with slipway on the PATH, and without a URL or token.
func (f *fleet) readerShell(dir, script string) *exec.Cmd {
	cmd := exec.Command("sh", "-eu", "-c", script)
	programs := filepath.Dir(f.bin)
	if f.unprivileged {
		// The test itself creates some of the project's files, as root.
		cmd = exec.Command("sh", "-ec", `test . -ef ~ || chown -R 65534:65534 .; exec `+asUser+`sh -eu -c "$0"`, script)
		programs = f.path("bin")
	}
	cmd.Dir = dir
	cmd.Env = f.environ("PATH="+programs+":"+os.Getenv("PATH"), "BROWSER=true", "SLIPWAY_TEST_OFFLINE=1")
	return cmd
}

// TestE2EStepAPIDocument runs the workflow and the report of docs/ci/step-api.md.
func TestE2EStepAPIDocument(t *testing.T) {
	t.Parallel()
	needs.Program(t, "curl")
	f := startFleet(t, noDocker())
	r := f.passes(examples(t, "ci/step-api.md", "yaml")[0])
	if got := r.step(t, "build").Outputs["version"]; got != "1.4.2" {
		t.Errorf("the output is %q", got)
	}
	if log := f.rawLog(r.ID + "/build"); !strings.Contains(log, `"run":"`+r.ID+`"`) {
		t.Errorf("GET /v1/step does not name the run: %s", log)
	}
	r = f.passes(head + fmt.Sprintf(`steps: [{ id: s, outputs: [coverage], env: { REPORT: %q }, run: 'echo "$REPORT" >"$SLIPWAY_REPORT_DIR/report.json"; exec sleep 600' }]`,
		examples(t, "ci/step-api.md", "json")[0]))
	if got := r.step(t, "s").Outputs["coverage"]; got != "87.5" {
		t.Errorf("the report's output is %q", got)
	}
}
