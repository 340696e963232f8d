package api

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/runs/shardplan"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestPlansOfAnArchivedRun(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	id := b.submit(func(r *pb.SubmitRunRequest) {
		r.WorkflowYaml = "name: main\nsteps: [{ id: unit, shards: 2, run: x, executor: process, id_tokens: { TOKEN: aud } }]"
	}).GetId()
	var list testsplit.Request
	for i := range 202 {
		list.Tests = append(list.Tests, fmt.Sprintf("hush%03d", i))
	}
	// Only the first shard takes its share, on an agent that does not mask names.
	first := b.attempt(id, "unit-0")
	planner := shardplan.New(shardplan.Config{View: b.store.View, Proposer: b.log, Lists: b.api.cfg.TestLists, Log: slog.New(slog.DiscardHandler)})
	_, err := planner.Split(t.Context(), state.AttemptRef{Run: ci.RunID(id), Step: "unit-0", Attempt: first.ID}, list)
	if err != nil {
		t.Fatal(err)
	}
	b.finish(id, "unit-0", first, 0)
	b.finish(id, "unit-1", b.attempt(id, "unit-1"), 0)
	b.do(&state.SetRun{Run: ci.RunID(id), State: ci.RunPassed})
	b.as("vic", ci.RoleViewer, b.store.View().Run(ci.RunID(id)).Tenant)
	b.archive(0)
	for name, tt := range map[string]struct {
		user, fields, want string
		names              int
	}{
		"the default":  {"ada", `"latest":true`, `"missing":101`, 100},
		"all missing":  {"ada", `"result":"missing"`, "did not call", 101},
		"a filter":     {"ada", `"name":"SH201"`, "hush201", 1},
		"one share":    {"ada", `"step":"unit-0","shares":true`, "unchecked", 101},
		"for a viewer": {"vic", `"shares":true`, `"missing":101`, 0},
	} {
		body := b.answer(tt.user, "ResultService/ListTests", fmt.Sprintf(`{"run":%q,%s}`, id, tt.fields), tt.want)
		if strings.Count(body, "hush") != tt.names {
			t.Errorf("%s: want %d names in %s", name, tt.names, body)
		}
	}
}
