package api

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

type healthyCoordinators struct{ Coordinators }

func (healthyCoordinators) Status(context.Context) *pb.GetClusterResponse {
	return &pb.GetClusterResponse{}
}

func TestBucketOutageIsReported(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run, err := b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{Tenant: "shop", WorkflowYaml: "name: w\nsteps:\n  - id: build\n    image: alpine\n    run: 'true'\n"})
	if err != nil {
		t.Fatal(err)
	}
	for tenant, want := range map[ci.TenantID]string{"": "connection refused", "shop": "the S3 bucket is unavailable"} {
		a := New(b.api.cfg)
		a.cfg.Coordinators = healthyCoordinators{}
		a.cfg.BucketProblem = func() error { return errors.New("connection refused") }
		a.cfg.Caller = func(context.Context) Caller { return Caller{Role: ci.RoleAdmin, Tenant: tenant} }
		status, err := clusterService{a}.GetCluster(t.Context(), &pb.GetClusterRequest{})
		if err != nil || !strings.Contains(strings.Join(status.GetWarnings(), "\n"), want) {
			t.Errorf("cluster status for tenant %q: %q, %v", tenant, status.GetWarnings(), err)
		}
		why, err := a.ExplainStep(t.Context(), &pb.ExplainStepRequest{Run: run.GetRun().GetId(), Step: "build"})
		if err != nil || !strings.Contains(strings.Join(why.GetExplanation(), "\n"), want) {
			t.Errorf("step why for tenant %q: %q, %v", tenant, why.GetExplanation(), err)
		}
	}
}
