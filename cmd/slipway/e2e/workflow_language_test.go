//go:build e2e

package e2e

import (
	"encoding/json"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

const languageWorkflow = `
include: .slipway/lib/say.yaml
params: { replicas: { type: integer, default: 1 } }
environments: { prod: { params: { replicas: 6 }, skip: [load] } }
defaults: { executor: process, timeout: 2 minutes }
steps:
  - id: unit
    matrix: { db: [pg, my], max_parallel: 1 }
    shards: 2
    uses: say
    with: { text: "on ${{ matrix.db }}" }
    if_changed: api
  - { id: web, if_changed: web, run: echo web ran }
  - { id: load, run: echo load ran }
  - id: where
    workdir: ${{ vars.dir }}
    if: '!run.fork && run.actor != ""'
    run: echo "in ${PWD#"$SLIPWAY_WORKSPACE"}"
  - { id: ship, needs: unit, env: [TO=cloud], run: [cd ., 'echo "ship $PARAM_REPLICAS to $TO in $SLIPWAY_ENVIRONMENT"'] }
`

// The mkdir fails if two steps of the group run at the same time.
const languageLibrary = `
templates:
  say:
    params: { text: {} }
    step:
      env: { LOCK: "LOCKDIR" }
      run:
        - mkdir "$LOCK"; sleep 0.2; rmdir "$LOCK"
        - echo "$WITH_TEXT, $MATRIX_DB $SHARD_INDEX/$SHARD_COUNT"
`

func TestE2EWorkflowLanguage(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	code := f.newRepo(map[string]string{
		".slipway/workflow.yaml": languageWorkflow, "web/index.html": "1",
		".slipway/lib/say.yaml": strings.Replace(languageLibrary, "LOCKDIR", filepath.Join(t.TempDir(), "lock"), 1),
	})
	code.git("switch", "-qc", "topic")
	code.commit(map[string]string{"api/main.go": "1"})
	want := func(res result, texts ...string) {
		t.Helper()
		for _, text := range texts {
			absent, negated := strings.CutPrefix(text, "!")
			if res.code != 0 || strings.Contains(res.stdout, absent) == negated {
				t.Fatalf("want %q: %s", text, res)
			}
		}
	}
	want(f.in(code.dir, "lint"), "0 warnings")
	want(f.do("var", "set", "Dir", "web"), "stored variable DIR")
	want(f.do("var", "ls"), "DIR", "web")
	want(f.in(code.dir, "run", "--environment", "prod", "--wait"), "unit-my-1")
	want(f.do("logs"), "on pg, pg 0/2", "on my, my 1/2", "ship 6 to cloud in prod", "!web ran", "!load ran", "in /web")
	want(f.do("runs", "show"), "env       prod", "var       DIR=web", "4 passed",
		"no changed file matches if_changed", "skipped in the environment prod")
	want(f.do("runs", "ls"), "REPO", filepath.Base(code.dir))

	run := strings.TrimSpace(f.do("runs", "show", "-o", "name").stdout)
	want(f.do("runs", "retry", run, "--step", "unit,web", "--follow"), "on my, my 0/2", "web ran")

	want(f.do("var", "rm", "dir"), "removed variable DIR")

	// The combination that would run for a day is canceled.
	failed := f.wait(f.submit(`
defaults: { executor: process, timeout: 24h }
steps: [{ id: a, checkout: false, matrix: { cmd: [sleep 86400, exit 1], fail_fast: true }, run: $MATRIX_CMD }]`).ID)
	if failed.State != "failed" || failed.Steps[0].State != "canceled" {
		t.Errorf("with fail_fast: %+v", failed)
	}

	res, err := http.Get(f.URL + "/schemas/workflow.v1.json")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	var schema struct{ Title string }
	if err := json.NewDecoder(res.Body).Decode(&schema); err != nil || schema.Title == "" {
		t.Errorf("the schema: %s, %v", res.Status, err)
	}
	want(f.do("schema"), `"matrix"`)
}
