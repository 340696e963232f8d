package dispatch

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

func TestPromotionRunsGetTheirOwnEngine(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.registered("n1")
	promotion := &ci.Trigger{Promotion: &ci.PromotionRun{}}
	for name, c := range map[string]struct {
		docker  ci.DockerMode
		trigger *ci.Trigger
		want    bool
	}{
		"a promotion":     {ci.DockerPrivate, promotion, true},
		"an ordinary run": {ci.DockerPrivate, nil, false},
		// A released agent refuses a field that it does not know.
		"a promotion without an engine": {ci.DockerNone, promotion, false},
	} {
		id, attemptID := b.run(ci.Step{ID: "build", Executor: ci.ExecutorProcess, Run: "true", Docker: c.docker})
		run, attempt := *b.store.View().Run(id), *b.attempt(id, attemptID)
		run.Trigger, attempt.Agent, attempt.State = c.trigger, "n1", ci.AttemptAccepted
		message, err := b.service.assignment(b.store.View(), &run, "build", &attempt)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := wire.AssignmentFrom(message); err != nil || got.Step.RunEngine != c.want {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}
