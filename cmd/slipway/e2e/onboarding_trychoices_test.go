//go:build e2e

package e2e

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// wantCounts fails a test unless a log has each text as often as given.
func wantCounts(t *testing.T, log string, counts map[string]int) {
	t.Helper()
	for text, want := range counts {
		got := strings.Count(log, text)
		if got != want {
			t.Errorf("the output has %q %d times, want %d:\n%s", text, got, want, log)
		}
	}
}

func tryRunsBothEvents(t *testing.T, f *actionsFleet) {
	code := f.newRepo(map[string]string{".github/workflows/ci.yml": `on: [push, pull_request]
concurrency: { group: ci, cancel-in-progress: true }
jobs:
  lint:
    runs-on: ubuntu-latest
    environment: { name: missing, deployment: false }
    steps: [run: 'echo "linted $((6 * 7)) with $ACT"', { if: "${{ !env.ACT }}", run: '` + deployScript + `' }]
  test:
    if: github.event_name == 'push' || github.event.pull_request.head.repo.full_name != github.repository
    runs-on: ubuntu-latest
    steps: [run: 'echo "::group::Tests"; echo "::endgroup::"; echo "broken $((6 * 7))"; exit 1']
`})
	tried, log := code.try(t, 1)
	wantCounts(t, log, map[string]int{"linted 42 with true": 1, "broken 42": 1, "deployed 42": 0, "| ::": 0})
	if len(tried.Runs) != 2 || len(tried.LeftOut) != 0 {
		t.Errorf("want a run for each event, and no omission: %+v", tried)
	}
}

func trySelects(t *testing.T, f *actionsFleet) {
	code := f.newRepo(map[string]string{
		".github/workflows/nightly.yml": `name: Every night
on: { workflow_dispatch: { inputs: { depth: { default: deep } } } }
jobs:
  build: { runs-on: ubuntu-latest, steps: [run: 'echo "built ${{ inputs.depth }} $((6 * 7))"'] }
  test: { needs: build, strategy: { matrix: { n: [1, 2] } }, runs-on: ubuntu-latest, steps: [run: 'echo "case $((${{ matrix.n }} * 7))"'] }
  other: { runs-on: ubuntu-latest, steps: [run: exit 1] }
  ship: { environment: prod, runs-on: ubuntu-latest, steps: [run: '` + deployScript + `'] }
`,
		".slipway/ci.yaml": `on: { pull_request: { branches: [main] } }
defaults: { executor: process, timeout: 1m }
steps: [{ id: test, matrix: { n: [1, 2] }, run: 'echo "native $((MATRIX_N * 7)) to $SLIPWAY_BASE_BRANCH"' }]
`,
		".slipway/backport.yaml": "on: { pull_request: { branches: [release/*] } }\nsteps: [{ executor: process, timeout: 1m, run: 'echo \"to $SLIPWAY_BASE_BRANCH\"' }]",
		".slipway/topic.yaml":    "on: { push: [topic/*] }\nsteps: [{ executor: process, timeout: 1m, run: exit 0 }]",
	})
	_, log := code.try(t, 0, "nightly/test", "ci", "--matrix", "n=2")
	wantCounts(t, log, map[string]int{"built deep 42": 1, "case 14": 1, "case 7": 0, "native 14 to main": 1, "native 7": 0})
	code.try(t, 10, "Every night/ship")
	f.in(code.dir, "try", "nightly/tset").want(t, 2, "nightly/test", "ci/test")
	f.in(code.dir, "try", "--matrix", "n=3").want(t, 2, "n=1", "n=2")
	f.in(code.dir, "try", "--base", "nowhere").want(t, 2, "main")
	listed := f.in(code.dir, "try", "--list").want(t, 0, "ci/test", "n=2", "nightly", "does not match a new branch")
	wantCounts(t, listed.stdout+listed.stderr, map[string]int{"native 14": 0, "slipway-try": 0})

	code.git("branch", "release/1")
	_, log = code.try(t, 0, "--base", "release/1")
	wantCounts(t, log, map[string]int{"| to release/1": 1, "native 14": 0})
	code.git("switch", "--quiet", "--create", "topic/a")
	f.in(code.dir, "try").want(t, 10, "slipway try topic", "the try is incomplete")
}

func tryHasOnlyNamedSecrets(t *testing.T, f *actionsFleet) {
	set := f.command("secret", "set", "TRY_KEY")
	set.Stdin = strings.NewReader("0123456789")
	f.finish(set).want(t, 0)
	code := f.newRepo(map[string]string{
		".github/workflows/job.yml": `on: pull_request
jobs: { a: { runs-on: ubuntu-latest, env: { KEY: "${{ secrets.TRY_KEY }}" }, steps: [run: 'echo "job has ${#KEY}: $KEY"'] } }`,
		".slipway/ci.yaml": `on: pull_request
defaults: { executor: process, timeout: 1m }
steps:
  - { id: publish, if: ref.branch == "main", secrets: [OTHER], run: exit 1 }
  - { id: test, secrets: [TRY_KEY], run: 'echo "step has ${#TRY_KEY}: $TRY_KEY"' }
`,
	})
	f.in(code.dir, "try").want(t, 10, "job has 0", "add --secret TRY_KEY", "these secrets were empty: TRY_KEY")
	f.in(code.dir, "try", "--secret", "TRY_KEY").want(t, 0, "job has 10", "step has 10")
	f.in(code.dir, "try", "--secret", "TRY_KYE").want(t, 2, "TRY_KEY")
	const value = "supplied-by-the-user"
	res := f.in(code.dir, "try", "--secret", "TRY_KEY="+value, "-o", "json").want(t, 0, "job has 20", "step has 20")
	wantCounts(t, res.stdout+res.stderr, map[string]int{value: 0})
}

// tryServesItsFiles checks what a job gets from the try in place of the forge: the changed files, and Git LFS objects.
func tryServesItsFiles(t *testing.T, f *actionsFleet) {
	needs.Program(t, "git-lfs")
	code := f.newRepo(map[string]string{
		"edited": "1\n", "moved": strings.Repeat("the same\n", 20), "removed": "1\n", ".gitattributes": "*.bin filter=lfs -text\n",
		".slipway/ci.yaml": "on: pull_request\nsteps: [{ executor: process, timeout: 1m, run: 'echo \"step has $(cat a.bin) [$(git status --porcelain)]\"' }]",
		".github/workflows/ci.yml": `on: pull_request
jobs:
  a:
    runs-on: ubuntu-latest
    steps:
      - shell: node {0}
        env: { TOKEN: "${{ github.token }}", REPO: "${{ github.api_url }}/repos/${{ github.repository }}" }
        run: |
          const get = (url) => fetch(url, { headers: { authorization: "token " + process.env.TOKEN } });
          (async () => {
            for (let url = process.env.REPO + "/pulls/0/files?per_page=3"; url; ) {
              const page = await get(url);
              for (const f of await page.json()) console.log("file", f.filename, f.status, f.previous_filename ?? "-", f.additions);
              url = page.headers.get("link")?.match(/<(.*)>/)[1];
            }
            const id = require("crypto").createHash("sha256").update("large").digest("hex");
            const object = await get(new URL(process.env.REPO).origin + "/" + process.env.GITHUB_REPOSITORY + "/info/lfs/objects/" + id);
            console.log("job has", await object.text());
          })();
`,
	})
	code.git("lfs", "install", "--local")
	code.git("switch", "--quiet", "--create", "topic")
	code.git("mv", "moved", "renamed")
	code.git("rm", "--quiet", "removed")
	code.commit(nil)
	code.write(map[string]string{"edited": "1\n2\n", "a.bin": "large"})
	_, log := code.try(t, 0)
	wantCounts(t, log, map[string]int{
		"file a.bin added - 3": 1, "file edited modified - 1": 1, "file removed removed - 0": 1, "file renamed renamed moved 0": 1,
		"job has large": 1, "step has large []": 1,
	})
}
