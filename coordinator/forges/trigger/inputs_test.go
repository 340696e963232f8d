package trigger_test

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

const (
	apiService = "service: api\ndeploy: { port: 80 }\nrelease: { workflow: release, image: 'a:1' }\n"
	readsLib   = "{ id: unit, run: make, sources: [api, lib] }"
	buildsLib  = "{ id: image, build: { name: lib, context: lib } }"
	plans      = "{ id: plan, run: plan }"
	callsChild = "{ id: call, trigger: child }"
)

func workflowOf(on, step string) string {
	return fmt.Sprintf("{ on: %s, timeout: 1m, defaults: { image: 'go:1' }, steps: [%s] }", on, step)
}

// inMonorepo links the directory api, whose .slipway has some files, and pushes a change to it.
func inMonorepo(t *testing.T, own files, test func(*bed, *ci.Run)) {
	t.Helper()
	main := files{"api/code": "1", "lib/Dockerfile": "FROM a", "lib/code": "1"}
	for name, text := range own {
		main["api/.slipway/"+name+".yaml"] = text
	}
	run(t, main, func(b *bed) {
		b.link(func(r *links.LinkRequest) { r.Dir = "api" })
		b.push("main", files{"api/code": "2"})
		test(b, b.last(1))
	})
}

// upload adds a step to a run, as an attempt of its uploader would.
func (b *bed) upload(id ci.RunID, uploader, step string) *ci.Run {
	b.Helper()
	attempt := ci.AttemptID("of-" + uploader)
	b.must(&state.RegisterAgent{Agent: ci.Agent{ID: "a1", Name: "host", BootID: "b", Slots: 2}})
	b.must(&state.QueueAttempt{Run: id, Step: uploader, Attempt: attempt, Generation: 1})
	b.must(&state.AssignAttempt{Run: id, Step: uploader, Attempt: attempt, Agent: "a1"})
	fence := b.store.View().Run(id).Step(uploader).Last().Fence
	submitter := submit.New(submit.Config{Store: b.store, Proposer: b, UploadWarnings: b.triggers.UploadWarnings})
	_, err := submitter.Append(b.Context(), state.AttemptRef{Run: id, Step: uploader, Attempt: attempt}, fence, []byte("["+step+"]"), spec.Options{})
	b.check(err)
	return b.store.View().Run(id)
}

func (b *bed) wantOneWarning(r *ci.Run, want string) {
	b.Helper()
	if len(r.Warnings) != 1 {
		b.Fatalf("the run has the warnings %v, want one with %q", r.Warnings, want)
	}
	b.contains("the warning", r.Warnings[0].String(), want)
}

func TestChangedInputStartsARunOrHasAWarning(t *testing.T) {
	t.Parallel()
	const (
		onlyAPI = "{ push: { paths: ['api/**'] } }"
		withLib = "{ push: { paths: ['api/**', 'lib/**'] } }"
	)
	service := files{"service": apiService}
	child := workflowOf("dispatch", buildsLib)
	filtered := workflowOf("dispatch", "{ id: unit, run: make, if_changed: lib }")
	for name, c := range map[string]struct {
		on, step, upload string
		more             files
		warning          string // empty if a change of lib starts a run
	}{
		"uploaded sources":           {on: "push", step: plans, upload: readsLib, warning: "including api/**, under paths"},
		"uploaded build":             {on: "push", step: plans, upload: buildsLib, warning: "the build sources of step image"},
		"uploaded child":             {on: "push", step: plans, upload: callsChild, more: files{"service": apiService, "child": child}, warning: "step image"},
		"upload of a service":        {on: "push", step: plans, upload: readsLib, more: service, warning: "under sources in the service file"},
		"upload within sources":      {on: "push", step: plans, upload: readsLib, more: files{"service": apiService + "sources: [lib]"}},
		"upload outside paths":       {on: onlyAPI, step: plans, upload: readsLib, warning: "add it to on.push.paths"},
		"upload within paths":        {on: withLib, step: plans, upload: readsLib},
		"upload outside if_changed":  {on: withLib, step: "{ id: plan, run: plan, if_changed: api }", upload: readsLib, warning: "does not run step plan"},
		"build that is not released": {on: "push", step: buildsLib, more: service},
		"build of a child":           {on: "push", step: callsChild, more: files{"service": apiService, "child": child}},
		"sources outside paths":      {on: onlyAPI, step: readsLib, warning: "add it to on.push.paths"},
		"if_changed of a child":      {on: onlyAPI, step: callsChild, more: files{"child": filtered}, warning: "paths of test, with the other inputs in lib"},
		"child outside paths":        {on: onlyAPI, step: callsChild, more: files{"child": child}, warning: "step image"},
		"sources outside if_changed": {on: "push", step: "{ id: unit, run: make, sources: [api, lib], if_changed: api }", warning: "does not run step unit"},
		"paths with a part of each":  {on: "{ push: { paths: ['*/code'] } }", step: readsLib},
	} {
		t.Run(name, func(t *testing.T) {
			own := files{"test": workflowOf(c.on, c.step), "release": workflowOf("dispatch", plans)}
			maps.Copy(own, c.more)
			inMonorepo(t, own, func(b *bed, r *ci.Run) {
				if c.upload != "" {
					r = b.upload(r.ID, "plan", c.upload)
				}
				if c.warning != "" {
					b.wantOneWarning(r, c.warning)
					return
				}
				if len(r.Warnings) > 0 {
					b.Errorf("the run has the warnings %v", r.Warnings)
				}
				b.push("main", files{"other": "1"})
				b.last(1)
				b.push("main", files{"lib/code": "2"})
				b.last(2)
			})
		})
	}
}

func TestNestedUploadHasTheFiltersOfItsParentRun(t *testing.T) {
	t.Parallel()
	own := files{"test": workflowOf("{ push: { paths: ['api/**'] } }", callsChild), "child": workflowOf("dispatch", plans)}
	inMonorepo(t, own, func(b *bed, parent *ci.Run) {
		child, err := b.triggers.StartChild(b.Context(), parent, "call", *parent.Workflow.Steps[0].Trigger, "key")
		b.check(err)
		b.upload(child, "plan", "{ id: again, run: plan }")
		b.wantOneWarning(b.upload(child, "again", readsLib), "starts no run of test")
	})
}

func TestChildOfAnotherLinkHasAWarning(t *testing.T) {
	t.Parallel()
	inMonorepo(t, files{"test": workflowOf("push", plans)}, func(b *bed, _ *ci.Run) {
		lib := b.link(func(r *links.LinkRequest) { r.Dir = "lib" })
		b.push("main", files{"api/.slipway/test.yaml": workflowOf("push", "{ id: call, trigger: { workflow: unit, repo: "+string(lib.ID)+" } }")})
		b.wantOneWarning(b.last(2), "the sources of the child run of step call")
	})
}

func TestUploadSaysWhatItCannotCheck(t *testing.T) {
	t.Parallel()
	inMonorepo(t, files{"test": workflowOf("push", plans)}, func(b *bed, r *ci.Run) {
		b.forge.Fail(func(string) error { return forge.ErrDenied })
		b.wantOneWarning(b.upload(r.ID, "plan", readsLib), "cannot check")
	})
}

func TestRunKeepsTheWarningsOfUploadedScripts(t *testing.T) {
	t.Parallel()
	inMonorepo(t, files{"test": workflowOf("push", plans)}, func(b *bed, r *ci.Run) {
		b.wantOneWarning(b.upload(r.ID, "plan", "{ shell: sh -e, run: make | tee log }"), "test.yaml: line 1 of the upload of plan: without pipefail")
	})
}

func TestChangedChildRunsDespiteIfChanged(t *testing.T) {
	t.Parallel()
	own := files{"test": workflowOf("push", "{ id: call, trigger: child, if_changed: api/code }"), "child": workflowOf("dispatch", plans)}
	inMonorepo(t, own, func(b *bed, r *ci.Run) {
		b.serveChildren()
		b.must(&state.OpenStep{Run: r.ID, Step: "call", Generation: 1})
		b.pass(time.Second)
		b.finish(b.last(2).ID, ci.RunPassed)
		b.finish(r.ID, ci.RunPassed)
		b.push("main", files{"api/notes": "1"})
		if len(b.last(3).Unchanged) != 1 {
			b.Error("an unrelated change runs the child")
		}
		b.push("main", files{"api/.slipway/child.yaml": workflowOf("dispatch", "{ run: stricter }")})
		if len(b.last(4).Unchanged) != 0 {
			b.Error("the pass of the former child skips the changed one")
		}
	})
}
