package spec

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
)

func parseFlow(step string) (*ci.Workflow, Problems) {
	return Parse([]byte("priority: 5\nsecrets: [A]\ndefaults: {executor: process, timeout: 1m}\nsteps:\n  - {id: s, "+step+"}\n"), Options{})
}

func TestFlowKeys(t *testing.T) {
	t.Parallel()
	for step, want := range map[string]ci.Step{
		"block: true":                  {Priority: 5, Block: &ci.Block{Prompt: "s"}},
		"block: Ship it?, timeout: 2h": {Priority: 5, Block: &ci.Block{Prompt: "Ship it?", Timeout: 2 * time.Hour}},
		"block: {allow: [ops]}":        {Priority: 5, Block: &ci.Block{Prompt: "s", Allow: &ci.Approvers{Teams: []string{"ops"}, Min: 1}}},
		"block: {fields: {n: {}}}":     {Priority: 5, Block: &ci.Block{Prompt: "s", Fields: []ci.Param{{Name: "n", Type: ci.ParamString}}}},
		"trigger: e2e":                 {Priority: 5, Trigger: &ci.ChildRun{Workflow: "e2e", Wait: true, Cancel: true}},
		"run: x, priority: -3":         {Priority: -3},
		"run: x, manual_retry: true":   {Priority: 5},
		"run: x, manual_retry: false":  {Priority: 5, NoManualRetry: "the workflow sets manual_retry: false"},
		"trigger: {workflow: w, tenant: t, ref: v1, params: {n: 2}, wait: false}": {
			Priority: 5, Trigger: &ci.ChildRun{Workflow: "w", Tenant: "t", Ref: "v1", Params: map[string]string{"n": "2"}},
		},
	} {
		w, problems := parseFlow(step)
		if w == nil {
			t.Errorf("%s: %v", step, problems)
			continue
		}
		s := w.Steps[0]
		if diff := cmp.Diff(want, ci.Step{Block: s.Block, Trigger: s.Trigger, Priority: s.Priority, NoManualRetry: s.NoManualRetry}); diff != "" {
			t.Errorf("%s: %s", step, diff)
		}
		if !s.OnAgent() && (s.NeedsHost() || len(s.Secrets) > 0) {
			t.Errorf("%s inherited what only an agent uses: %+v", step, s)
		}
	}
}

func TestFlowProblems(t *testing.T) {
	t.Parallel()
	for step, want := range map[string]string{
		"block: ":                                 "has no value",
		"block: x, run: y":                        "cannot have run",
		"block: x, trigger: y":                    "cannot have trigger",
		"block: {allow: ops}, soft_fail: true":    "without an approval",
		"block: {allow: {users: [a], min: 2}}":    "only 1 users",
		"block: {allow: []}":                      "needs 1 to",
		"block: {fields: [{type: string}]}":       "has no key",
		"block: {fields: [{key: a}, {key: a}]}":   "listed twice",
		"block: '${{ steps.nope.outputs.x }}'":    "nope",
		"trigger: {ref: main}":                    "needs a workflow",
		"run: x, priority: 101":                   "100",
		"run: x, manual_retry: {reason: 'never'}": "needs allowed",
	} {
		if w, problems := parseFlow(step); w != nil || !strings.Contains(problems.Error(), want) {
			t.Errorf("%s: got %v, want %q", step, problems, want)
		}
	}
}

func TestFields(t *testing.T) {
	t.Parallel()
	w, problems := parseFlow("block: {fields: [{key: n, type: integer, max: 5}, {key: size, options: [s, l], required: false}]}")
	if w == nil {
		t.Fatal(problems)
	}
	got, err := Fields(&w.Steps[0], map[string]string{"n": "3"})
	if diff := cmp.Diff(map[string]string{"n": "3", "size": ""}, got); err != nil || diff != "" {
		t.Errorf("%v %s", err, diff)
	}
	for _, bad := range []map[string]string{nil, {"n": "6"}, {"n": "1", "size": "xl"}, {"n": "1", "other": ""}} {
		if _, err := Fields(&w.Steps[0], bad); ci.KindOf(err) != ci.Invalid {
			t.Errorf("%v: %v", bad, err)
		}
	}
}
