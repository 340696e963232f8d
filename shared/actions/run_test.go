package actions

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

func start(w *ci.Workflow, given map[string]string) (*ci.Run, error) {
	params, err := spec.Params(w, given)
	if err != nil {
		return nil, err
	}
	r := &ci.Run{
		ID: "01hzzzzzzzzzzzzzzzzzzzzzzz", Tenant: "shop", Workflow: w, Params: params, Vars: map[string]string{"REGION": "eu"},
		Source: ci.Source{Repo: "https://example.com/acme/api.git", Ref: "refs/heads/main", SHA: "abc"},
	}
	return r, Bind(r, given, nil, "")
}

// finish passes every job that is placed, with the given outputs by step id, and returns their tasks.
func finish(t *testing.T, r *ci.Run, outputs map[string]map[string]string) map[string]*ci.ActionsTask {
	t.Helper()
	tasks := map[string]*ci.ActionsTask{}
	for progress := true; progress; {
		progress = false
		for _, def := range r.Workflow.Steps[len(r.Steps):] {
			r.Steps = append(r.Steps, &ci.StepRun{ID: def.ID, State: ci.StepPending})
		}
		e := NewEvaluator(r)
		for i, s := range r.Steps {
			if s.State.Terminal() || slices.ContainsFunc(r.Workflow.Steps[i].Needs, func(id string) bool { return !r.Step(id).State.Terminal() }) {
				continue
			}
			d := e.Decide(i)
			if d.Wait {
				continue
			}
			s.State, s.Reason, s.Message, progress = d.State, d.Reason, d.Message, true
			if d.Grown != nil {
				s.State, r.Workflow = ci.StepPassed, d.Grown
				break
			}
			if d.Placement != nil {
				s.State, s.Result, s.Attempts = ci.StepPassed, "a", []*ci.Attempt{{ID: "a", Placement: d.Placement, Outputs: outputs[s.ID]}}
				var err error
				if tasks[s.ID], err = Task(r, s.ID, s.Attempts[0]); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	if i := slices.IndexFunc(r.Steps, func(s *ci.StepRun) bool { return !s.State.Terminal() }); i >= 0 {
		t.Fatalf("step %s waits forever", r.Steps[i].ID)
	}
	return tasks
}

func TestReusableWorkflows(t *testing.T) {
	t.Parallel()
	w := mustParse(t, `
on: { workflow_dispatch: { inputs: { fast: { type: boolean } } } }
permissions: { contents: write, id-token: write }
jobs:
  plan: { runs-on: ubuntu-latest, outputs: { versions: x }, steps: [run: "${{ secrets.own }}"] }
  ci:
    needs: plan
    strategy: { matrix: { os: [a, b] } }
    uses: acme/lib/.github/workflows/outer.yml@v1
    with: { Versions: "${{ needs.plan.outputs.versions }}", fast: "${{ inputs.fast }}" }
    secrets: { token: "${{ secrets.NPM || secrets.FALLBACK }}-${{ matrix.os }}", unused: "${{ secrets.PROD }}" }
  last: { needs: ci, runs-on: ubuntu-latest, steps: [run: x] }
`, files{"outer.yml": `
on:
  workflow_call:
    inputs: { versions: { type: string }, fast: { type: boolean }, count: { type: number, default: 2 }, where: { default: "${{ vars.region }}" } }
    secrets: { token: , unused: }
    outputs: { image: { value: "${{ jobs.inner.outputs.image }}@${{ inputs.where }}" } }
jobs:
  slow: { if: "!inputs.fast", runs-on: ubuntu-latest, steps: [run: x] }
  inner:
    strategy: { matrix: { v: "${{ fromJSON(inputs.versions) }}" } }
    uses: ./.github/workflows/inner.yml
    with: { n: "${{ inputs.count }}" }
    secrets: inherit
`, "inner.yml": `
on: { workflow_call: { inputs: { n: { type: number } }, outputs: { image: { value: "${{ jobs.build.outputs.ref }}" } } } }
jobs:
  build:
    permissions: { contents: read, packages: write }
    runs-on: ubuntu-latest
    outputs: { ref: x }
    steps: [run: "${{ secrets.token }} ${{ secrets.GITHUB_TOKEN }}"]
`})
	r, err := start(w, map[string]string{"fast": "true"})
	if err != nil {
		t.Fatal(err)
	}
	tasks := finish(t, r, map[string]map[string]string{"plan": {"versions": "[1]"}, "ci-a.inner-1.build": {"ref": "img"}})
	const build = "ci-b.inner-1.build"
	secrets, err := JobSecrets(tasks[build], map[string]string{"FALLBACK": "s", "OWN": "o", "GITHUB_TOKEN": "t"})
	if err != nil {
		t.Fatal(err)
	}
	step := r.Workflow.Step(build)
	for name, c := range map[string][2]any{
		"jobs that ran": {slices.Sorted(maps.Keys(tasks)), []string{"ci-a.inner-1.build", build, "last", "plan"}},
		"name":          {step.Name, "ci (b) / inner (1) / build"},
		"inputs":        {encode(decodeObject(tasks[build].Contexts)["inputs"]), `{"n":2}`},
		"needs":         {encode(decodeObject(tasks["last"].Contexts)["needs"]), `{"ci":{"outputs":{"image":"@eu"},"result":"success"}}`},
		"stored":        {step.Actions.Secrets, []string{"FALLBACK", "NPM"}},
		"secrets":       {secrets, map[string]string{"TOKEN": "s-b", "UNUSED": "", "GITHUB_TOKEN": "t"}},
		"permissions":   {step.Actions.Permissions, map[string]string{"contents": "read"}},
		"pins":          {r.Actions.Pins, []ci.ActionPin{{Repo: "acme/lib", Ref: "v1", Commit: "c0ffee"}}},
		"vars":          {w.Vars, []string{"REGION"}},
	} {
		if diff := cmp.Diff(c[1], c[0]); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestBind(t *testing.T) {
	t.Parallel()
	w := mustParse(t, `
on: { push: , workflow_dispatch: { inputs: { target: { required: true } } } }
concurrency: { group: "${{ github.workflow }}-${{ github.head_ref || github.ref }}", cancel-in-progress: "${{ inputs.target == 'dev' }}" }
name: CI
jobs: { j: { `+anyJob+` } }`, nil)
	if _, err := start(w, nil); err == nil || !strings.Contains(err.Error(), "input target is required") {
		t.Errorf("without the input: %v", err)
	}
	for target, want := range map[string]ci.OnConflict{"dev": ci.ConflictCancelRunning, "prod": ci.ConflictCancelQueued} {
		r, err := start(w, map[string]string{"target": target})
		if err != nil || r.Group != "ci-refs/heads/main (acme/api)" || r.Workflow.Concurrency.OnConflict != want {
			t.Errorf("%s: %v, %+v", target, err, r)
		}
	}
	// A fork's branch named main is not the repository's, and an event needs no inputs.
	fork := &ci.Run{
		Workflow: w, Trust: ci.TrustUntrusted, Trigger: &ci.Trigger{PullRequest: 7}, Source: ci.Source{Branch: "main"},
		Actions: &ci.ActionsRun{Event: "pull_request", Repository: "acme/api"},
	}
	if err := Bind(fork, nil, nil, ""); err != nil || fork.Group != "ci-refs/pull/7/merge (acme/api) (fork #7)" {
		t.Errorf("a fork's group: %q, %v", fork.Group, err)
	}
}

func TestMatchRunner(t *testing.T) {
	t.Parallel()
	runners := []ci.ActionsRunner{{Labels: []string{"self-hosted", "linux", "gpu-*"}, Image: "gpu"}, {Labels: []string{"ubuntu-22.04*"}, Image: "old"}}
	runners = append(runners, ci.ActionsRunner{Labels: []string{"*-arm64"}, Image: "arm"})
	for labels, want := range map[string]string{
		"self-hosted gpu-a100": "gpu", "ubuntu-22.04-arm": "unsupported", "ubuntu-22.04": "old", "build-arm64": "arm",
		"ubuntu-20.04": olderImages["ubuntu-20.04"], "ubuntu-latest": ci.DefaultActionsImage, "self-hosted arm64": "none",
		"self-hosted windows": "unsupported", "macos-latest-xlarge": "unsupported", "ubuntu-24.04-arm": "unsupported",
	} {
		got := "none"
		if runner, why := MatchRunner(runners, strings.Fields(labels)); why != "" {
			got = "unsupported"
		} else if runner != nil {
			got = runner.Image
			if (runner.Tags["arch"] == "arm64") != (got == "arm") {
				t.Errorf("%s selects agents by %v", labels, runner.Tags)
			}
		}
		if got != want {
			t.Errorf("%s: %s, want %s", labels, got, want)
		}
	}
}
