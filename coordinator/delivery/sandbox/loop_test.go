package sandbox

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// passPull links a repository and passes a run of its pull request 1.
func (c *cluster) passPull() {
	c.t.Helper()
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: "pull", Steps: []ci.Step{{ID: "a"}}})
	if err != nil {
		c.t.Fatal(err)
	}
	c.do(
		&state.LinkRepo{Repo: ci.Repo{ID: "link", Tenant: "shop", Name: "acme/api", URL: "https://forge.test/acme/api"}},
		&state.AdvanceRepo{ID: "link", Heads: []ci.Head{{Ref: ci.PullRef(1), Commit: "c", Pull: &ci.PullHead{Number: 1}}}},
		&parts[0],
		&state.CreateRun{Run: ci.Run{
			ID: "run", Tenant: "shop", WorkflowHash: hash, Source: ci.Source{SHA: "c"},
			Trigger: &ci.Trigger{Repo: "link", Event: ci.OnPullRequest, Check: "build", PullRequest: 1},
		}},
		&state.EndStep{Run: "run", Step: "a", Generation: 1, State: ci.StepSkipped},
		&state.SetRun{Run: "run", State: ci.RunPassed},
	)
}

// lead runs a term of the given length and returns the sandbox of pull request 1.
func (c *cluster) lead(length time.Duration, releases Releases) *state.Sandbox {
	c.t.Helper()
	term, end := context.WithTimeout(c.t.Context(), length)
	defer end()
	if err := (&Leader{Store: c, Proposer: c, Releases: releases, Log: slog.New(slog.DiscardHandler)}).Run(term, reconciletest.Monitor()); err != nil {
		c.t.Error(err)
	}
	return c.View().Sandbox("link", 1)
}

// failing fails each read of a service file.
type failing struct {
	Releases
	err   error
	reads int
}

func (f *failing) ServiceFile(context.Context, *ci.Run) (*service.File, error) {
	f.reads++
	return nil, f.err
}

func TestBuildWaitsForBackPressureAndFailsOnAQuota(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.passPull()
		busy := &failing{err: ci.BackPressuref("the log is full:")}
		if s := c.lead(20*time.Second, busy); len(s.Builds) != 1 || s.State != "" || busy.reads < 5 || busy.reads > 10 {
			t.Errorf("after %d reads the sandbox is %+v", busy.reads, s)
		}
		quota := &failing{err: ci.Errorf(ci.Exhausted, "the limit is 7")}
		if s := c.lead(time.Hour, quota); s.State != state.SandboxFailed || s.Message != "the limit is 7" || quota.reads != 1 {
			t.Errorf("after %d reads the sandbox is %+v", quota.reads, s)
		}
	})
}

func TestSandboxExpiresOnTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.passPull()
		key := service.Key{Environment: "preview", Service: "api", Sandbox: "pr-1"}
		c.do(&state.StartSandbox{Repo: "link", PullRequest: 1, Build: 1, Key: key, TTL: 150 * time.Second},
			&state.FinishSandboxBuild{Repo: "link", PullRequest: 1, Build: 1})
		expires := c.View().Sandbox("link", 1).ExpiresAt
		if s := c.lead(time.Hour, nil); s.Removed != "it expired" || !s.UpdatedAt.Equal(expires) {
			t.Errorf("the sandbox is %+v, want it removed at %s", s, expires)
		}
	})
}
