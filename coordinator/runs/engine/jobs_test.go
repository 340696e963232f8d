package engine

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// bind completes a run of a GitHub Actions workflow as a submit does.
func (s *stage) bind(run *ci.Run, given map[string]string) error {
	if s.w.Actions == nil {
		return nil
	}
	draft := *run
	draft.Workflow = s.w
	if err := actions.Bind(&draft, given, nil, ""); err != nil {
		return err
	}
	s.w, run.Actions, run.Group = draft.Workflow, draft.Actions, draft.Group
	return nil
}

func randomJobs(rt *rapid.T, file string, calls bool) string {
	text := "on: [push, workflow_call]\njobs:\n"
	for i := range rapid.IntRange(1, 3).Draw(rt, "jobs") {
		var needs []string
		for j := range i {
			if rapid.Bool().Draw(rt, "need") {
				needs = append(needs, fmt.Sprint("j", j))
			}
		}
		body := "runs-on: " + rapid.SampledFrom([]string{"ubuntu-latest", "ubuntu-latest", "ubuntu-latest", "macos-15"}).Draw(rt, "os") +
			", steps: [run: x]"
		if calls && rapid.IntRange(0, 2).Draw(rt, "calls") == 0 {
			body = "uses: ./.github/workflows/called.yml"
		}
		text += fmt.Sprintf("  j%d: { needs: [%s], if: %q, %s%s%s }\n", i, strings.Join(needs, ", "),
			rapid.SampledFrom([]string{"", "", "always()", "failure()", "!cancelled()", "false"}).Draw(rt, "if"), body, //nolint:misspell // GitHub's
			rapid.SampledFrom([]string{
				"", ", strategy: { matrix: { v: [1, 2] }, max-parallel: 1 }",
				`, strategy: { matrix: { v: "${{ fromJSON(format('[0, {0}]', github.run_attempt)) }}" } }`,
			}).Draw(rt, "strategy"),
			rapid.SampledFrom([]string{"", "", ", concurrency: " + file, ", concurrency: { group: " + file + ", cancel-in-progress: true }"}).Draw(rt, "group"))
	}
	return text
}

// TestEveryActionsRunEnds is TestEveryRunEnds for jobs with conditions, matrices, calls and concurrency groups.
func TestEveryActionsRunEnds(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		called := randomJobs(rt, "inner", false)
		w, problems := actions.Parse([]byte(randomJobs(rt, "outer", true)), spec.Options{},
			func(ref actions.Ref) ([]byte, string, error) {
				if ref.Path == actions.LockPath {
					return nil, "", actions.ErrNoFile
				}
				return []byte(called), "", nil
			})
		if w == nil {
			rt.Fatal(problems)
		}
		l := &life{rt: rt, s: stageOf(t, w)}
		if err := l.s.create(nil); err != nil {
			rt.Fatal(err)
		}
		settle := func() {
			l.s.settle()
			l.s.w = l.s.run().Workflow
			l.checkGroups()
		}
		settle()
		for range rapid.IntRange(0, 40).Draw(rt, "events") {
			l.event()
			settle()
		}
		for n := 0; !l.s.run().State.Terminal(); n++ {
			if n > 2000 {
				rt.Fatalf("the run does not end: %s, locks %v", l.describe(), l.s.run().Locks)
			}
			l.calm()
			settle()
		}
		if r := l.s.run(); len(r.Locks) > 0 || state.LockHolder(l.s.s.View(), r.Tenant, "outer (default/workspace)") != nil {
			rt.Fatalf("a finished run holds %v", r.Locks)
		}
	})
}

// checkGroups fails if two combinations run in one concurrency group.
func (l *life) checkGroups() {
	r, users := l.s.run(), map[string]string{}
	for i, s := range r.Steps {
		if a := s.Last(); a == nil || a.Decided() != 0 {
			continue
		}
		file, scope := 0, ""
		for _, frame := range r.Workflow.Steps[i].Actions.Path {
			scope += frame.Job + frame.Key + "/"
			for _, job := range r.Workflow.Actions.Files[file].Jobs {
				if job.ID != frame.Job {
					continue
				}
				if file = job.Calls; job.Concurrency == nil {
					break
				}
				if other, used := users[job.Concurrency.Group]; used && other != scope {
					l.rt.Fatalf("%s and %s both run in the group %s: %s", other, scope, job.Concurrency.Group, l.describe())
				}
				users[job.Concurrency.Group] = scope
			}
		}
	}
}
