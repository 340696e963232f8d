package trigger_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/runs/childrun"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

var childFiles = files{".slipway/e2e.yaml": "params: { target: {} }" + steps}

func (b *bed) serveChildren() {
	loop := &childrun.Loop{Store: b.store, Proposer: b, Start: b.triggers.StartChild, Archived: b.fromArchive, Log: slog.New(slog.DiscardHandler)}
	b.tasks.Go("children", func(ctx context.Context) {
		if err := loop.Run(ctx, reconciletest.Monitor()); err != nil {
			b.Error(err)
		}
	})
}

// call opens a trigger step as the engine would, and returns a function that reads it.
func (b *bed) call(tenant ci.TenantID, trust ci.Trust, options string) (ci.RunID, func() *ci.StepRun) {
	b.Helper()
	w, problems := spec.Parse([]byte("steps: [{ id: call, trigger: { workflow: e2e, params: { target: '${{ run.id }}' }"+options+" } }]"), spec.Options{})
	b.check(problems.Err())
	res, err := submit.New(submit.Config{Store: b.store, Proposer: b}).Submit(b.Context(), submit.Request{Tenant: tenant, Workflow: w, Trust: trust})
	b.check(err)
	b.must(&state.OpenStep{Run: res.Run, Step: "call", Generation: 1})
	b.pass(time.Second)
	return res.Run, func() *ci.StepRun { return b.store.View().Run(res.Run).Steps[0] }
}

// openCall opens the first step of a run, and returns it once its child has started or failed to.
func (b *bed) openCall(parent ci.RunID) *ci.StepRun {
	b.Helper()
	b.must(&state.OpenStep{Run: parent, Step: "call", Generation: 1})
	b.pass(time.Second)
	return b.store.View().Run(parent).Steps[0]
}

func TestChildRunsItsParentsCommit(t *testing.T) {
	t.Parallel()
	const calls = "\nsteps: [{ id: call, trigger: unit }]"
	run(t, files{".slipway/ci.yaml": "on: push" + calls, ".slipway/unit.yaml": steps}, func(b *bed) {
		link := b.link()
		b.serveChildren()
		b.push("topic", files{"code": "broken"})
		pushed := b.last(1)
		b.push("topic", files{"code": "moved on"})
		step := b.openCall(pushed.ID)
		child := b.store.View().Run(step.Child)
		if child == nil || child.Source != pushed.Source {
			b.Fatalf("the child of %+v is %+v: %s", pushed.Source, child, step.Message)
		}

		w, problems := spec.Parse([]byte(calls), spec.Options{})
		b.check(problems.Err())
		res, err := submit.New(submit.Config{Store: b.store, Proposer: b}).Submit(b.Context(), submit.Request{
			Tenant: "shop", Workflow: w, Trust: ci.TrustMember, Source: ci.Source{Repo: link.URL, SHA: pushed.Source.SHA},
		})
		b.check(err)
		step = b.openCall(res.Run)
		child = b.store.View().Run(step.Child)
		if child == nil || child.Source.SHA != pushed.Source.SHA {
			b.Errorf("the child of a run from a clone is %+v: %s", child, step.Message)
		}
	})
}

func TestChildInItsParentsGroupFails(t *testing.T) {
	t.Parallel()
	const group = "concurrency: { group: build }\n"
	run(t, files{".slipway/ci.yaml": group + "on: push\nsteps: [{ id: call, trigger: unit }]", ".slipway/unit.yaml": group + steps}, func(b *bed) {
		b.link()
		b.serveChildren()
		b.push("topic", files{"code": "new"})
		step := b.openCall(b.last(1).ID)
		b.contains("the step's message", step.Message, "same concurrency group")
		if step.State != ci.StepFailed {
			b.Errorf("the step is %s", step.State)
		}
	})
}

func TestTriggerStepTakesItsChildsResult(t *testing.T) {
	t.Parallel()
	run(t, childFiles, func(b *bed) {
		b.link()
		b.serveChildren()
		for result, want := range map[ci.RunState]ci.StepState{ci.RunPassed: ci.StepPassed, ci.RunFailed: ci.StepFailed} {
			parent, step := b.call("shop", ci.TrustMember, "")
			child := b.store.View().Run(step().Child)
			if child == nil || child.Params["target"] != string(parent) || child.Trust != ci.TrustMember || step().State != ci.StepRunning {
				b.Fatalf("child %+v of step %+v", child, step())
			}
			b.finish(child.ID, result)
			if step().State != want || step().Outputs["run"] != string(child.ID) {
				b.Errorf("after the child %s: %+v", result, step())
			}
		}
		if _, step := b.call("shop", ci.TrustMember, ", wait: false"); step().State != ci.StepPassed || b.store.View().Run(step().Child).Cancel != nil {
			b.Errorf("without waiting: %+v", step())
		}
	})
}

func TestTriggerStepStartsOneChildAcrossLeaders(t *testing.T) {
	t.Parallel()
	run(t, childFiles, func(b *bed) {
		b.link()
		b.serveChildren()
		b.setLoss(func(op state.Op) (before, after bool) { return op.Name() == "step.child", false })
		_, step := b.call("shop", ci.TrustMember, "")
		b.elect("https://ci.test")
		b.setLoss(nil)
		b.serveChildren()
		b.pass(time.Minute)
		if child := b.last(2); step().Child != child.ID {
			b.Errorf("step %+v, child %s", step(), child.ID)
		}
	})
}

func TestCanceledTriggerStep(t *testing.T) {
	t.Parallel()
	run(t, childFiles, func(b *bed) {
		b.link()
		b.serveChildren()
		for options, want := range map[string]bool{"": true, ", pass_through: none": false} {
			parent, step := b.call("shop", ci.TrustMember, options)
			b.must(&state.CancelStep{Run: parent, Step: "call"})
			b.pass(time.Second)
			if canceled := b.store.View().Run(step().Child).Cancel != nil; canceled != want {
				b.Errorf("with %q the child is canceled: %v", options, canceled)
			}
		}
	})
}

func TestTriggerStepAuthorization(t *testing.T) {
	t.Parallel()
	run(t, childFiles, func(b *bed) {
		b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "other"}})
		b.link(func(req *links.LinkRequest) { req.Upstreams = []ci.TenantID{"bank"} })
		b.serveChildren()
		for _, c := range []struct {
			tenant        ci.TenantID
			trust         ci.Trust
			options, want string
		}{
			{"shop", ci.TrustUntrusted, "", "from a fork"},
			{"bank", ci.TrustMember, ", tenant: shop", "protected ref"},
			{"other", ci.TrustProtected, ", tenant: shop", "as an upstream"},
			{"shop", ci.TrustMember, ", ref: nope", "no branch"},
			{"shop", ci.TrustMember, ", repo: 'https://forge.test/acme/web'", "no such linked repository"},
		} {
			_, step := b.call(c.tenant, c.trust, c.options)
			if b.contains("the step's message", step().Message, c.want); step().State != ci.StepFailed {
				b.Errorf("%+v: %s", c, step().State)
			}
		}
		_, step := b.call("bank", ci.TrustProtected, ", tenant: shop")
		if child := b.store.View().Run(step().Child); child == nil || child.Tenant != "shop" || child.Trust != ci.TrustProtected {
			b.Errorf("child %+v of step %+v", child, step())
		}
	})
}
