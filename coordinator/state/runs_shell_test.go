package state

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/evidence"
	"github.com/slipway-ci/slipway/shared/ci"
)

// shellOps follow splitOps. fence is that of their attempt.
func shellOps(fence uint64) []Op {
	return []Op{
		&AcceptAttempt{Run: "01split", Step: "a-1", Attempt: "01s", Agent: "splitter", Incarnation: 1, Fence: fence},
		&OpenShell{Run: "01split", Step: "a-1", Attempt: "01s", Command: []string{"sh"}, Terminal: true, Admin: true},
	}
}

func TestShellIsManualInput(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&RaiseLevel{Level: 6})
	for _, op := range splitOps(t) {
		w.must(op)
	}
	ops := shellOps(w.s.View().Run("01split").Step("a-1").Last().Fence)
	for _, op := range append(ops, ops[1]) {
		w.must(op)
	}
	r := w.s.View().Run("01split")
	if len(r.Manual) != 1 || r.Manual[0].Kind != ci.InputShell {
		t.Errorf("after two shells of one user, the manual input is %v", r.Manual)
	}
	if evidence.Of(r).Altered == "" {
		t.Error("the run is still evidence")
	}
}

func TestAuthorizeShell(t *testing.T) {
	t.Parallel()
	ada := ci.Actor{Kind: ci.ActorToken, Name: "ada"}
	for name, c := range map[string]struct {
		run  ci.Run
		step ci.StepRun
		why  string
	}{
		"branch":               {},
		"fork":                 {run: ci.Run{Trust: ci.TrustUntrusted}},
		"own debug run":        {run: ci.Run{Debug: &ci.DebugRun{}, CreatedBy: ada}},
		"another's debug run":  {run: ci.Run{Debug: &ci.DebugRun{}}, why: "debug run of"},
		"protected":            {run: ci.Run{Trust: ci.TrustProtected}, why: "protected"},
		"protected at first":   {step: ci.StepRun{Attempts: []*ci.Attempt{{Trust: ci.TrustProtected}}}, why: "protected"},
		"promotion":            {run: ci.Run{Trigger: &ci.Trigger{Promotion: &ci.PromotionRun{}}}, why: "deploys"},
		"after a deploy step":  {step: ci.StepRun{Attempts: []*ci.Attempt{{Target: &ci.Target{Granted: true}}}}, why: "deploys"},
		"job with environment": {step: ci.StepRun{Environment: "prod"}, why: "deploys"},
		"an admin's runs_in":   {run: ci.Run{Role: ci.RoleAdmin}, why: "admin's rights"},
		"another's login":      {run: ci.Run{RepoLogin: &ci.Sealed{}}, why: "credentials"},
		"another's variables":  {step: ci.StepRun{Override: ci.Override{Env: map[string]string{"A": "b"}}}, why: "variables"},
	} {
		c.run.Steps = []*ci.StepRun{&c.step}
		err := AuthorizeShell(&c.run, "", ada, false)
		if (err == nil) != (c.why == "") || (err != nil && !strings.Contains(err.Error(), c.why)) {
			t.Errorf("%s: a member gets %v, want %q", name, err, c.why)
		}
		err = AuthorizeShell(&c.run, "", ada, true)
		if err != nil {
			t.Errorf("%s: an admin gets %v", name, err)
		}
	}
}
