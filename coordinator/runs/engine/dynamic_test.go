package engine

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/spec"
)

// upload starts a step and adds steps on its behalf.
func (s *stage) upload(step, text string) {
	s.do([]string{"start", step})
	upload, err := spec.ParseUpload(s.run().Workflow, step, []byte(text), spec.Options{})
	if err != nil {
		s.t.Fatal(err)
	}
	grown := upload.Workflow
	hash, parts, err := state.PackWorkflow(grown)
	if err != nil {
		s.t.Fatal(err)
	}
	for i := range parts {
		s.must(&parts[i])
	}
	at := s.last(step)
	s.must(&state.AppendSteps{Run: theRun, Step: step, Attempt: at.ID, Fence: at.Fence, From: s.run().WorkflowHash, To: hash})
}

func (s *stage) doAll(commands string) {
	for command := range strings.SplitSeq(commands, ";") {
		out := s.do(strings.Fields(command))
		if strings.Contains(out, "refused:") {
			s.t.Fatalf("%s: %s", command, out)
		}
	}
}

func (s *stage) wantStates(want string) {
	s.t.Helper()
	var got []string
	for _, step := range s.run().Steps {
		got = append(got, string(step.State))
	}
	if strings.Join(got, " ") != want {
		s.t.Errorf("the steps are %v, want %s", got, want)
	}
}

func uploaderStage(t *testing.T) *stage {
	s := newStage(t, `
params: { mode: { default: full } }
steps:
  - { id: plan, executor: process, run: plan, if: 'params.mode == "full"', soft_fail: { exit_codes: [3] } }
`)
	s.must(&state.RaiseLevel{Level: state.Level})
	s.doAll("create")
	return s
}

func TestDynamicStepsNeedTheirUploaderToPass(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ commands, want string }{
		"passed":                   {"retry from plan; start plan; done plan 0", "passed queued pending"},
		"passed alone":             {"retry steps plan; start plan; done plan 0", "passed passed passed"},
		"skipped by its condition": {"retry from plan mode=none", "skipped skipped skipped"},
		"skipped by a user":        {"retry from plan; skip plan", "skipped skipped skipped"},
		"skipped after a failure":  {"retry from plan; start plan; done plan 1; skip plan", "skipped skipped skipped"},
		"soft failure":             {"retry from plan; start plan; done plan 3", "soft_failed skipped skipped"},
		"added step retried alone": {"retry from plan; start plan; done plan 1; retry steps added", "failed not_run not_run"},
		"uploaded again":           {"retry from plan mode=none; retry steps plan; start plan; done plan 0", "passed queued pending"},
	} {
		t.Run(name, func(t *testing.T) {
			s := uploaderStage(t)
			s.upload("plan", "[{ id: added, run: plan }]")
			s.doAll("done plan 0")
			s.upload("added", "[{ id: nested, run: deploy }]")
			s.doAll("done added 0; start nested; done nested 0")
			s.doAll(c.commands)
			s.wantStates(c.want)
		})
	}
}

func TestOnlyAConditionWaivesAnUploadedApproval(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ commands, want string }{
		"condition": {"retry from plan mode=none", "skipped skipped"},
		"user":      {"retry from plan; skip plan", "skipped blocked"},
	} {
		t.Run(name, func(t *testing.T) {
			s := uploaderStage(t)
			s.upload("plan", "[{ id: gate, block: { allow: payments } }]")
			s.doAll("done plan 0")
			s.doAll(c.commands)
			s.wantStates(c.want)
		})
	}
}
