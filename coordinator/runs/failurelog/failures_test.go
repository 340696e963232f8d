package failurelog

import (
	"context"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestTriggerStepIsExplainedByItsChild(t *testing.T) {
	triggers := func(child ci.RunID) []*ci.StepRun {
		return []*ci.StepRun{{ID: "trigger", State: ci.StepFailed, Child: child}}
	}
	for name, c := range map[string]struct {
		edit   func(*ci.Run)
		quoted bool
	}{
		"the same repository": {func(*ci.Run) {}, true},
		"another tenant":      {func(r *ci.Run) { r.Tenant = "other" }, false},
		"another repository":  {func(r *ci.Run) { r.Source.Repo = "private" }, false},
		"more trusted":        {func(r *ci.Run) { r.Trust = ci.TrustProtected }, false},
		"passed on a retry":   {func(r *ci.Run) { r.Steps[0].State = ci.StepPassed }, false},
		"an expired run":      {func(r *ci.Run) { r.Steps = triggers("expired") }, false},
		"an endless chain":    {func(r *ci.Run) { r.Steps = triggers("child") }, false},
	} {
		parent := &ci.Run{Steps: triggers("child")}
		grandchild := &ci.Run{Steps: []*ci.StepRun{{ID: "test", State: ci.StepFailed, Attempts: []*ci.Attempt{{Fence: 1}}}}}
		c.edit(grandchild)
		runs := map[ci.RunID]*ci.Run{"child": {Steps: triggers("grandchild")}, "grandchild": grandchild}
		archived := func(_ context.Context, _ ci.TenantID, id ci.RunID) (*ci.Run, error) { return runs[id], nil }
		got := Failures(parent, SharedChildren(t.Context(), state.New().View(), archived, parent), 3)
		if (len(got) > 0) != c.quoted {
			t.Fatalf("%s: got %+v", name, got)
		}
		if c.quoted && got[0] != (Failure{Step: parent.Steps[0], Logged: grandchild.Steps[0], Run: grandchild}) {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
