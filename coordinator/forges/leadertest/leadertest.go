// Package leadertest runs the loops of a leader that talk to a forge, so that a driver can be tested
// with the traffic of a real cluster. There are no agents: the test finishes the steps.
package leadertest

import (
	"context"
	"log/slog"
	"net/http"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/report"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/coordinator/forges/webhook"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Reply is the answer to every command in a comment.
const Reply = "The answer to the command."

// Leader starts runs for a forge's events and reports their results.
type Leader struct {
	statetest.Proposer
	Links    *links.Service
	Triggers *trigger.Service
	Webhooks http.Handler

	t *testing.T
}

// Start runs a Leader that opens forges with driver, until the test ends.
func Start(t *testing.T, driver func(forge.Config) (forge.Forge, error)) *Leader {
	t.Helper()
	l := &Leader{t: t}
	l.Store = state.New()
	l.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	l.Links = links.New(links.Config{
		Store: l.Store, Proposer: l, Vault: plainVault{}, PublicURL: "https://ci.test", Log: slog.New(slog.DiscardHandler), Driver: driver,
	})
	archived := func(_ context.Context, _ ci.TenantID, id ci.RunID) (*ci.Run, error) {
		return nil, ci.Errorf(ci.NotFound, "no run %s", id)
	}
	l.Triggers = trigger.New(trigger.Config{
		Store: l.Store, Proposer: l, Links: l.Links, Archived: archived, Submitter: submit.New(submit.Config{Store: l.Store, Proposer: l}),
	})
	l.Triggers.Handle(func(context.Context, links.Command) (links.Reply, error) {
		return links.Reply{Summary: "answered", Markdown: Reply}, nil
	})
	l.Webhooks = webhook.New(webhook.Config{
		Store: l.Store, Proposer: l, Links: l.Links, Current: func(context.Context) error { return nil }, Refused: func(context.Context, string, string) {},
	})
	reports := report.New(report.Config{Store: l.Store, Proposer: l, Links: l.Links, Archived: archived})

	tasks := lifecycle.NewTasks(context.Background())
	for _, loop := range []func(context.Context, *reconcile.Monitor) error{l.Triggers.Run, reports.Run} {
		tasks.Go("leader", func(ctx context.Context) {
			if err := loop(ctx, reconciletest.Monitor()); err != nil {
				t.Error(err)
			}
		})
	}
	t.Cleanup(func() {
		if err := tasks.Stop(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// AddTenant creates a tenant.
func (l *Leader) AddTenant(id ci.TenantID) {
	l.t.Helper()
	l.must(&state.CreateTenant{Tenant: ci.Tenant{ID: id}})
}

// SetRun changes the state of a run.
func (l *Leader) SetRun(run ci.RunID, to ci.RunState) {
	l.t.Helper()
	l.must(&state.SetRun{Run: run, State: to})
}

// EndStep finishes a step as the engine would. A step without an attempt cannot pass, so it fails softly instead.
func (l *Leader) EndStep(run ci.RunID, step int, failed bool) {
	l.t.Helper()
	s := l.Store.View().Run(run).Steps[step]
	end := &state.EndStep{Run: run, Step: s.ID, Generation: s.Generation, State: ci.StepSoftFailed}
	if failed {
		end.State = ci.StepFailed
	}
	l.must(end)
}

// PassRun finishes a run whose steps all pass.
func (l *Leader) PassRun(run ci.RunID) {
	l.t.Helper()
	for step := range l.Store.View().Run(run).Steps {
		l.EndStep(run, step, false)
	}
	l.SetRun(run, ci.RunPassed)
}

func (l *Leader) must(op state.Op) {
	l.t.Helper()
	if _, err := l.Propose(l.t.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		l.t.Fatal(err)
	}
}

type plainVault struct{}

func (plainVault) Seal(_ context.Context, _ ci.TenantID, _ string, plaintext []byte) (ci.Sealed, error) {
	return ci.Sealed{Data: plaintext}, nil
}

func (plainVault) Open(_ context.Context, _ ci.TenantID, _ string, s ci.Sealed) ([]byte, error) {
	return s.Data, nil
}

func (plainVault) GitCredential(context.Context, ci.TenantID, string) (*ci.GitCredential, error) {
	return nil, nil
}
