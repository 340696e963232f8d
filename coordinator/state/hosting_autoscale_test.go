package state

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func autoscaleOps() []Op {
	key := service.Key{Environment: "beta", Service: "scaled"}
	config := service.Config{
		Replicas: 1, Port: 80, AccessLog: true, Autoscale: service.Autoscale{Min: 1, Max: 3, CPU: 70, Requests: 10, DownAfter: 1},
		Resources: ci.Resources{MilliCPU: 1, Memory: 1}, Update: service.Update{Canary: 1, MaxErrorRate: 200, ContinueIfUnknown: true},
	}
	return []Op{
		releaseOf("scaled", "shop", "scaled", config),
		&StartDeployment{ID: "scaled", Key: key, Kind: service.KindDeploy, Release: "scaled"},
		&ReconcileService{Key: key, Version: 1, Phase: service.PhaseCanary},
		&JudgeCanary{Key: key, Number: 1, Verdict: service.CanaryVerdict{Result: service.CanaryPassed, Reason: "r"}},
		&ReconcileService{Key: key, Version: 3, Phase: service.PhaseSucceeded},
		&AutoscaleService{Key: key, Deployment: 1, From: 1, Replicas: 2, Reason: "r", Obstacle: "o"},
		&ScaleService{Key: key, Replicas: 1},
		&ResumeAutoscaling{Key: key},
	}
}

func TestOvertakenAutoscalingIsRefused(t *testing.T) {
	w := hostingWorld(t)
	rule := service.Autoscale{Min: 1, Max: 5, CPU: 70}
	w.deploy("one", service.Config{Replicas: 1, Autoscale: rule, Resources: ci.Resources{Memory: 300 << 20}})
	refused := func(why string, from, to int) {
		t.Helper()
		op := &AutoscaleService{Key: apiKey, Deployment: 1, From: from, Replicas: to}
		if w.try(op) == nil {
			t.Errorf("%s was accepted", why)
		}
	}
	w.must(&AutoscaleService{Key: apiKey, Deployment: 1, From: 1, Replicas: 2})
	refused("a repeated decision", 1, 2)
	refused("less than the minimum", 2, 0)
	refused("more than the quota", 2, 4)
	w.must(&ScaleService{Key: apiKey, Replicas: 2})
	refused("a change during a manual scale", 2, 3)
	w.must(&ResumeAutoscaling{Key: apiKey})
	w.must(&StartDeployment{ID: "restart", Key: apiKey, Kind: service.KindRestart})
	refused("a change during a rollout", 2, 3)
}
