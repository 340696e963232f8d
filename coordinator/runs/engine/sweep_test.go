package engine

import (
	"fmt"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestSweepVisitsEveryRunAndStartedOnesFirst(t *testing.T) {
	t.Parallel()
	p := &statetest.Proposer{Store: state.New()}
	must := func(op state.Op) {
		t.Helper()
		if _, err := p.Propose(t.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
			t.Fatalf("%T: %v", op, err)
		}
	}
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Version: 1, Name: "w", Steps: []ci.Step{{ID: "s", Executor: "process", Run: "x"}}})
	if err != nil {
		t.Fatal(err)
	}
	must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	must(&state.CreateTenant{Tenant: ci.Tenant{ID: "t"}})
	must(&state.RegisterAgent{Agent: ci.Agent{ID: "a", Name: "a", BootID: "b", Executors: []string{"process"}, Slots: 2}})
	must(&parts[0])
	var all []ci.RunID
	for i := range 8 {
		id := ci.RunID(fmt.Sprint("r", i))
		all = append(all, id)
		must(&state.CreateRun{Run: ci.Run{ID: id, Tenant: "t", WorkflowHash: hash}})
		must(&state.QueueAttempt{Run: id, Step: "s", Attempt: ci.AttemptID(id)})
	}
	must(&state.AssignAttempt{Run: "r6", Step: "s", Attempt: "r6", Agent: "a"})
	v := p.Store.View()
	if held := state.HeldRuns(v); !slices.Equal(held, []ci.RunID{"r6"}) {
		t.Errorf("agents hold %v", held)
	}
	for limit := 1; limit <= 10; limit++ {
		var s sweep
		visited := s.next(v, limit)
		if len(visited) > limit || !slices.Contains(visited, "r6") {
			t.Errorf("limit %d: the first portion is %v", limit, visited)
		}
		for !s.done {
			visited = append(visited, s.next(v, limit)...)
		}
		slices.Sort(visited)
		if !slices.Equal(slices.Compact(visited), all) {
			t.Errorf("limit %d: visited %v", limit, visited)
		}
	}
}
