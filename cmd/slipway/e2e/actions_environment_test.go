//go:build e2e

package e2e

import (
	"regexp"
	"strings"
	"testing"
)

// actionsEnvironment follows a push through a job for Windows, staging and an approval to production.
func actionsEnvironment(t *testing.T, f *actionsFleet) {
	f.must("env", "create", "pages", "--tier", "staging")
	f.must("env", "create", "stage", "--tier", "staging")
	f.must("env", "create", "live", "--tier", "production")
	f.feed("tenant-database", "secret", "set", "DB")
	f.feed("live-database", "secret", "set", "db", "--environment", "live")
	f.pipe("{ policy: live, applies: { environment: live }, promote: { approvals: 1, from: stage } }", "policy", "apply", "-f", "-")
	const script = `[{ env: { DB: "${{ secrets.DB }}" }, run: 'echo "migrated ${DB%-*}."' }]`
	code := f.newRepo(map[string]string{
		".github/workflows/called.yml": `on: { workflow_call: { inputs: { to: { type: string } } } }
jobs: { job: { runs-on: linux, environment: { name: "${{ inputs.to }}", url: "https://${{ inputs.to }}.test" }, steps: ` + script + ` } }`,
		".github/workflows/deploy.yml": `on: push
jobs:
  windows: { runs-on: windows-latest, steps: [run: make] }
  other: { needs: windows, runs-on: linux, environment: pages, steps: ` + script + ` }
  stage: { needs: other, runs-on: linux, environment: stage, steps: ` + script + ` }
  live: { needs: stage, uses: ./.github/workflows/called.yml, with: { to: Live } }`,
	})
	f.must("repo", "link", code.dir, "--actions", "--leave-out-unsupported", "--poll", "1s")
	defer f.must("repo", "unlink", code.dir)
	p := &project{t: t, f: f.fleet}
	commit := code.commit(nil)
	waiting := p.awaitPromotion("live", commit, "waiting")
	id := waiting.BuildRun
	if s := f.show(id).step(t, "live.job"); len(s.Attempts) != 0 {
		t.Fatalf("without an approval, the job is %+v", s)
	}
	approver := f.signedIn("approver")
	approver.slipway(0, "", "promotion", "approve", waiting.ID, "--yes")
	f.awaitPass(id)
	p.awaitPromotion("live", commit, "succeeded")
	for job, want := range map[string]string{"other": "migrated tenant.", "stage": "migrated tenant.", "live.job": "(?s)migrated live.*to https://Live"} {
		if log := f.rawLog(id + "/" + job); !regexp.MustCompile(want).MatchString(log) {
			t.Errorf("the log of %s lacks %q:\n%s", job, want, log)
		}
	}
	if shown := f.must("runs", "show", id).stdout; !strings.Contains(shown, "left out: windows") {
		t.Errorf("the run does not name the job that was left out:\n%s", shown)
	}

	// A retry needs another approval.
	f.must("step", "retry", id+"/live.job")
	var again string
	f.eventually("the retry waits", func() bool {
		again = strings.TrimSpace(f.must("promotion", "ls", "--needs-approval", "-o", "name").stdout)
		return again != ""
	})
	approver.slipway(0, "", "promotion", "reject", again, "-m", "once is enough")
	if s := f.wait(id).step(t, "live.job"); s.State != "failed" || len(s.Attempts) != 1 {
		t.Errorf("after a rejection, the job is %+v", s)
	}
}
