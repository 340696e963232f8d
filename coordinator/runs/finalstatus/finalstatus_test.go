package finalstatus

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func apply(t *testing.T, store *state.Store, ops ...state.Op) {
	t.Helper()
	log := statetest.Proposer{Store: store}
	for _, op := range ops {
		_, err := log.Propose(t.Context(), state.Command{Actor: ci.System, Op: op})
		check(t, err)
	}
}

// assigned returns a state with one assigned attempt.
func assigned(t *testing.T) *state.Store {
	t.Helper()
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: "w", Steps: []ci.Step{{ID: "s", Run: "true"}}})
	check(t, err)
	store := state.New()
	apply(t, store,
		&state.InitCluster{ID: "c", Seed: []byte("seed")},
		&state.CreateTenant{Tenant: ci.Tenant{ID: "default"}},
		&state.RegisterAgent{Agent: ci.Agent{ID: "h", Name: "h", BootID: "b", Slots: 1}},
		&parts[0],
		&state.CreateRun{Run: ci.Run{ID: "r", Tenant: "default", WorkflowHash: hash}},
		&state.QueueAttempt{Run: "r", Step: "s", Attempt: "a"},
		&state.AssignAttempt{Run: "r", Step: "s", Attempt: "a", Agent: "h"},
	)
	return store
}

func TestStatusFollowsTheState(t *testing.T) {
	t.Parallel()
	accept := &state.AcceptAttempt{Run: "r", Step: "s", Attempt: "a", Fence: 1, Agent: "h"}
	exit := &state.ReportAttempt{Run: "r", Step: "s", Attempt: "a", Fence: 1, Agent: "h", Phase: state.PhaseExited, Outcome: ci.AttemptSucceeded}
	lose := &state.LoseAttempt{Run: "r", Step: "s", Attempt: "a", Fence: 1, Reason: ci.ReasonAgentLost}
	const succeeded = `{"state":"succeeded"}`
	for name, c := range map[string]struct {
		before, during           []state.Op // the term
		existing, want, replaced string
	}{
		"uploading":                  {during: []state.Op{accept, exit}},
		"lost":                       {during: []state.Op{accept, lose}, want: "lost"},
		"lost under another leader":  {before: []state.Op{accept, lose}, want: "lost"},
		"lost after its exit":        {during: []state.Op{accept, exit, lose}, want: "succeeded"},
		"canceled before acceptance": {during: []state.Op{&state.CancelStep{Run: "r", Step: "s"}}, want: "canceled"},
		"the agent disagrees":        {during: []state.Op{accept, lose}, existing: succeeded, want: "lost", replaced: succeeded},
		"the agent agrees":           {during: []state.Op{accept, exit, lose}, existing: succeeded, want: "succeeded"},
	} {
		t.Run(name, func(t *testing.T) {
			w := Writer{Store: assigned(t), Bucket: objectstoretest.Memory(), Root: "s3://bucket/c"}
			key := logpath.New(w.Root, "default", "r", "s", 1, 1).Status()
			if c.existing != "" {
				_, err := w.Bucket.Put(t.Context(), key, strings.NewReader(c.existing), -1, objectstore.PutOptions{})
				check(t, err)
			}
			apply(t, w.Store, c.before...)
			synctest.Test(t, func(t *testing.T) {
				tasks := lifecycle.NewTasks(t.Context())
				tasks.Go("writer", func(ctx context.Context) { _ = w.Run(ctx, reconciletest.Monitor()) })
				synctest.Wait()
				apply(t, w.Store, c.during...)
				synctest.Wait()
				check(t, tasks.Stop())
			})
			var got status
			data, err := w.read(t.Context(), key)
			if ci.KindOf(err) != ci.NotFound {
				check(t, json.Unmarshal(data, &got))
			}
			if got.State != c.want || string(got.AgentStatus) != c.replaced {
				t.Errorf("status.json is %s, want the state %q and the agent's status %q", data, c.want, c.replaced)
			}
		})
	}
}
