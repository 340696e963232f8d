package promotion

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestOnlyStepsThatDeployAreFenced(t *testing.T) {
	t.Parallel()
	ofPromotion := func(phase State) ci.Run {
		return ci.Run{Trigger: &ci.Trigger{Promotion: &ci.PromotionRun{Phase: string(phase)}}}
	}
	for name, tt := range map[string]struct {
		run       ci.Run
		own, want ci.OnDisconnect
	}{
		"a build":                   {},
		"a verification":            {run: ofPromotion(Verifying)},
		"a deployment":              {run: ofPromotion(Deploying), want: ci.DisconnectStop},
		"a rollback":                {run: ofPromotion(RollingBack), want: ci.DisconnectStop},
		"a deployment with a value": {run: ofPromotion(Deploying), own: ci.DisconnectKeep, want: ci.DisconnectKeep},
		"a job with an environment": {
			run: ci.Run{Steps: []*ci.StepRun{{ID: "s", Environment: "prod", Promotion: "p"}}}, want: ci.DisconnectStop,
		},
	} {
		def := ci.Step{ID: "s", OnDisconnect: tt.own}
		tt.run.Workflow = &ci.Workflow{Steps: []ci.Step{def}}
		if tt.run.Steps == nil {
			tt.run.Steps = []*ci.StepRun{{ID: "s"}}
		}
		if got := Fenced(&tt.run, &def).OnDisconnect; got != tt.want || def.OnDisconnect != tt.own {
			t.Errorf("%s: on_disconnect is %q, want %q", name, got, tt.want)
		}
	}
}
