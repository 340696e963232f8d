//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/needs"
)

// examples returns the fenced blocks of one language on a page of the manual.
func examples(t *testing.T, page, language string) (blocks []string) {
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

// TestE2ELocalClusterDocument runs the commands of docs/start/local-cluster.md in one shell.
func TestE2ELocalClusterDocument(t *testing.T) {
	t.Parallel()
	bin, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	// The page uses fixed ports, so the test takes a loopback address of its own.
	address := fmt.Sprintf("127.%d.%d.1", 1+rand.IntN(250), rand.IntN(250))
	script := strings.ReplaceAll(strings.Join(examples(t, "start/local-cluster.md", "sh"), "\n"), "127.0.0.1", address)
	f := &fleet{t: t, home: t.TempDir()}
	t.Cleanup(f.sweep)
	if err := os.Mkdir(f.path("data"), 0o755); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-eu", "-c", script)
	cmd.Dir, cmd.Env = f.path("data"), f.environ("PATH="+filepath.Dir(bin)+":"+os.Getenv("PATH"))
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true}, time.Second
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.CombinedOutput()
	if err != nil || strings.Count(string(out), "hello from ") != 2 {
		t.Fatalf("the commands do not do what docs/start/local-cluster.md says: %v\n%s", err, out)
	}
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
