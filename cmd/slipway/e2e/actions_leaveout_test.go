//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

// actionsLeaveOut leaves out one job by the link's list, and another by the flag of a run.
func actionsLeaveOut(t *testing.T, f *actionsFleet) {
	code := f.newRepo(map[string]string{".github/workflows/ci.yml": actionsWorkflow(`
  scan: { runs-on: ubuntu-latest, steps: [run: exit 1] }
  mac: { runs-on: macos-15, steps: [run: exit 1] }
  done: { needs: [scan, mac], runs-on: ubuntu-latest, steps: [run: echo] }
`)})
	expect := func(passes bool, want string, args ...string) {
		t.Helper()
		res := f.in(code.dir, append(args, "--tenant", "shop")...)
		if (res.code == 0) != passes || !strings.Contains(res.stdout+res.stderr, want) {
			t.Fatalf("want %q: %s", want, res)
		}
	}
	expect(false, "--leave-out-unsupported", "run", "ci", "--local", "--skip", "scan", "--follow")
	expect(true, "left out: mac", "run", "ci", "--local", "--skip", "scan", "--leave-out-unsupported", "--wait", "-o", "json")

	expect(false, "add --actions", "repo", "link", code.dir, "--leave-out", "scan")
	expect(false, "without its directory", "repo", "link", code.dir, "--actions", "--leave-out", "workflows/ci.yml")
	expect(true, "left out: ci.yml:scan", "repo", "link", code.dir, "--actions", "--leave-out", "ci.yml:scan")
	defer f.must("repo", "unlink", code.dir, "--tenant", "shop")
	expect(true, "left out: ci.yml:scan", "repo", "link", code.dir)
	expect(true, "leaving out ci.yml:scan", "audit", "ls", "-o", "json")
	expect(true, "left out: scan, mac", "run", "ci", "--repo", code.dir, "--ref", "main", "--leave-out-unsupported", "--wait", "-o", "json")
	expect(true, "ci.yml:scna matches no job", "repo", "link", code.dir, "--leave-out", "ci.yml:scna")
	expect(true, "GitHub Actions\n", "repo", "link", code.dir, "--leave-out=")
}

// TestE2ELeftOutWorkflowsDoNotFailCommit leaves out workflows by name and by system, beside one that passes.
func TestE2ELeftOutWorkflowsDoNotFailCommit(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	code := f.newRepo(map[string]string{
		".slipway/tests.yaml":          "on: push\ntimeout: 1m\nsteps: [{ id: test, executor: process, run: 'true' }]",
		".github/workflows/scan.yml":   "on: push\njobs: { scan: { runs-on: ubuntu-latest, steps: [run: exit 1] } }",
		".github/workflows/mac.yml":    "on: push\njobs: { mac: { runs-on: macos-15, steps: [run: exit 1] } }",
		".github/workflows/broken.yml": "on: push",
	})
	f.must("repo", "link", code.dir, "--poll", "1s", "--actions", "--leave-out", "scan.yml,broken.yml", "--leave-out-unsupported")
	code.commit(map[string]string{"file": "changed"})
	f.in(code.dir, "runs", "watch", "HEAD").want(t, 0, "tests#1 passed", "scan#1 left out", "mac#1 left out")
	f.in(code.dir, "runs", "show", "HEAD").want(t, 0, "tests#1", "passed")
	f.in(code.dir, "logs", "HEAD", "--follow").want(t, 0)
	status := f.in(code.dir, "status")
	if status.code != 0 || strings.Contains(status.stdout, "Failed") {
		t.Errorf("want no failure: %s", status)
	}
}
