package debugrun

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// allFailed returns a protected run in which every step has had an attempt.
func allFailed(t *testing.T, w *ci.Workflow, problems any) *ci.Run {
	t.Helper()
	if w == nil {
		t.Fatal(problems)
	}
	r := state.NewRun(&ci.Run{Tenant: "shop", Trust: ci.TrustProtected}, w, ci.System, state.Stamp{})
	for _, s := range r.Steps {
		s.State = ci.StepFailed
		s.Attempts = []*ci.Attempt{{Generation: 1, Fence: 1, Trust: r.Trust, Placement: &ci.ActionsPlacement{}}}
	}
	return r
}

// viewWithSecrets has the secrets OPEN and, protected, KEY.
func viewWithSecrets(t *testing.T) *state.View {
	p := &statetest.Proposer{Store: state.New()}
	value := ci.Sealed{Key: "key", Data: []byte("value")}
	for _, op := range []state.Op{
		&state.InitCluster{ID: "c", Seed: []byte("seed")},
		&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}},
		&state.PutDataKeys{Keys: []ci.DataKey{{ID: "key", Tenant: "shop", WrappedBy: "k", Wrapped: []byte("w")}}},
		&state.SetSecret{ID: ci.SecretID{Tenant: "shop", Kind: ci.SecretValue, Name: "OPEN"}, Value: value},
		&state.SetSecret{ID: ci.SecretID{Tenant: "shop", Kind: ci.SecretValue, Name: "KEY"}, Value: value, Protected: new(true)},
	} {
		_, err := p.Propose(t.Context(), state.Command{Actor: ci.System, Op: op})
		if err != nil {
			t.Fatal(err)
		}
	}
	return p.Store.View()
}

func TestCommandNeedsARequest(t *testing.T) {
	t.Parallel()
	native := func(steps string) *ci.Run {
		w, problems := spec.Parse([]byte("defaults: { image: i }\nsteps: "+steps), spec.Options{})
		return allFailed(t, w, problems)
	}
	step := func(keys string) *ci.Run { return native("[{ id: s, run: x, " + keys + " }]") }
	job := func(keys string) *ci.Run {
		const body = "runs-on: ubuntu-latest, steps: [{ run: x }], "
		text := "on: push\njobs: { first: { " + body + " }, s: { " + body + keys + " } }"
		w, problems := actions.Parse([]byte(text), spec.Options{File: ".github/workflows/ci.yml"}, nil)
		r := allFailed(t, w, problems)
		r.Actions = &ci.ActionsRun{Event: "push", Payload: "{}"}
		return r
	}
	with := func(r *ci.Run, change func(*ci.Run)) *ci.Run {
		change(r)
		return r
	}
	childOf := func(parentStep string) *ci.Run {
		return with(step(""), func(r *ci.Run) { r.Trigger = &ci.Trigger{Upstream: "parent", Step: parentStep} })
	}
	blocked := native("[{ id: early, run: x }, { id: ok, block: Go }, { id: between, run: x }, { id: s, run: x }]")
	grouped := with(step(""), func(r *ci.Run) { r.Group = "prod" })
	uploader := native("[{ id: ok, block: Go }, { id: up, run: x }]")
	upload, err := spec.ParseUpload(uploader.Workflow, "up", []byte("steps: [{ id: s, image: i, run: x }]"), spec.Options{})
	v := viewWithSecrets(t)
	for name, c := range map[string]struct {
		run      *ci.Run
		upstream []*ci.Run
		concern  string
	}{
		"available secret": {run: step("secrets: [OPEN]")},
		"other caches":     {run: step("cache: { path: c, key: k }")},
		"protected secret": {run: step("secrets: [KEY]"), concern: "secret KEY"},
		"deleted secret":   {run: step("secrets: [GONE]"), concern: "secret GONE"},
		"service's secret": {run: step("services: { db: { image: i, secrets: [KEY] } }"), concern: "secret KEY"},
		"registry login":   {run: step("registry_auth: [hub]"), concern: "credential hub"},
		"ID token":         {run: step("id_tokens: { JWT: vault }"), concern: "ID token JWT"},
		"group":            {run: grouped, concern: "concurrency group"},
		"indirect block":   {run: blocked, concern: "block ok"},
		"unrelated block":  {run: native("[{ id: ok, block: Go }, { id: s, needs: [], run: x }]")},
		"uploader's block": {run: allFailed(t, upload.Workflow, err), concern: "block ok"},
		"finally":          {run: native("[{ run: x }]\nfinally: [{ id: s, run: x }]"), concern: "finally"},

		"parent's later block":   {run: childOf("early"), upstream: []*ci.Run{blocked}},
		"grandparent's block":    {run: childOf("s"), upstream: []*ci.Run{childOf("s"), blocked}, concern: "block ok"},
		"parent's group":         {run: childOf("s"), upstream: []*ci.Run{grouped}, concern: "concurrency group"},
		"after a run with block": {run: childOf(""), upstream: []*ci.Run{blocked}, concern: "block ok"},
		"unknown parent":         {run: childOf("s"), concern: "cannot be read"},

		"plain job":              {run: job(`if: success(), env: { A: "${{ secrets.open }}", B: "${{ secrets.GITHUB_TOKEN }}" }`)},
		"job's protected secret": {run: job(`env: { A: "${{ secrets.key }}" }`), concern: "secret KEY"},
		"job's deleted secret":   {run: job(`env: { A: "${{ secrets.GONE }}" }`), concern: "secret GONE"},
		"job's computed secret":  {run: job(`env: { A: "${{ secrets[github.job] }}" }`), concern: "any secret"},
		"job's token":            {run: job("permissions: { contents: write }"), concern: "GITHUB_TOKEN"},
		"job's group":            {run: job("concurrency: prod"), concern: "concurrency group"},
		"job that always runs":   {run: job("needs: first, if: always()"), concern: "after a failure"},
		"job whose run lost protection": {
			run: with(job(`env: { A: "${{ secrets.KEY }}" }`), func(r *ci.Run) { r.Trust = ci.TrustMember }), concern: "secret KEY",
		},
		"job after an environment": {
			run: with(job("needs: first"), func(r *ci.Run) { r.Steps[0].Environment = "prod" }), concern: "environment prod",
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, requested := range []bool{false, true} {
				run, _, err := Plan(v, Request{Original: c.run, Step: "s", Upstream: c.upstream, Run: requested})
				if err != nil {
					t.Fatal(err)
				}
				withheld := c.concern != "" && !requested
				warned := len(CommandWarnings(run)) > 0
				debug := run.Workflow.Steps[0].Debug
				if debug.NoRun != withheld || warned != withheld || !strings.Contains(run.Manual[0].What, c.concern) {
					t.Errorf("requested %t: NoRun is %t, warned %t, and the user %s", requested, debug.NoRun, warned, run.Manual[0].What)
				}
			}
		})
	}
}

func TestWhenTheUserIsAsked(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		state      ci.StepState
		req        Request
		runs, asks bool
	}{
		"failed, on a terminal": {state: ci.StepFailed, req: Request{Ask: true}, runs: true},
		"passed, on a terminal": {state: ci.StepPassed, req: Request{Ask: true}, asks: true},
		"passed, in a script":   {state: ci.StepPassed, runs: true},
		"passed, with --run":    {state: ci.StepPassed, req: Request{Ask: true, Run: true}, runs: true},
		"passed, with --no-run": {state: ci.StepPassed, req: Request{Ask: true, NoRun: true}},
	} {
		c.req.Original = failedRun()
		c.req.Original.Group = ""
		c.req.Original.Steps[1].State = c.state
		c.req.Step = "test"
		got := decide(c.req, nil)
		if got.Runs != c.runs || got.Ask != c.asks {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
