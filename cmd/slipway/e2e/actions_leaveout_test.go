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
