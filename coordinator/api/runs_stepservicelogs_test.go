package api

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestServiceLogRefusesTheCountOfAnEarlierAttempt(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.api.cfg.Orders = &fakeOrders{answer: &pb.AnswerRequest{Console: []byte(`{"Total":2}`)}}
	run := b.submit(func(r *pb.SubmitRunRequest) {
		r.WorkflowYaml = "steps: [{ id: build, run: x, image: busybox, timeout: 1m, services: [{ id: db, image: redis }] }]"
	}).GetId()
	b.endAttempt(run, b.attempt(run, "build"), state.PhaseFinal, ci.AttemptFailed)
	b.attempt(run, "build")
	request := `{"run":"` + run + `","step":"build","service":"db","from":`
	b.answer("ada", "StepLogService/ReadStepServiceLog", request+`9}`, "invalid_argument", "an earlier attempt")
	b.answer("ada", "StepLogService/ReadStepServiceLog", request+`2}`, `"next":2`)
}
