package reuse

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// perRun returns the variables whose values differ between runs with the same inputs. step is rendered.
// at is nil for a lookup, which stands for a first attempt.
func perRun(r *ci.Run, step *ci.Step, at *ci.Attempt) map[string]string {
	at = cmp.Or(at, &ci.Attempt{Number: 1})
	values := map[string]string{
		"SLIPWAY_RUN_ID":     string(r.ID),
		"SLIPWAY_ATTEMPT":    strconv.Itoa(at.Number),
		"SLIPWAY_ATTEMPT_ID": string(at.ID),
		"SLIPWAY_FENCE":      strconv.FormatUint(at.Fence, 10),
		"SLIPWAY_REPO":       r.Source.Repo,
		"SLIPWAY_SHA":        r.Source.SHA,
		"SLIPWAY_REF":        r.Source.Ref,
		"SLIPWAY_BRANCH":     r.Source.Branch,
		"SLIPWAY_TAG":        r.Source.Tag,
		"SLIPWAY_PR":         ci.PullNumber(r.Source.Ref),
	}
	if ci.IsMergeTestRef(r.Source.Ref) {
		values["SLIPWAY_PR"] = step.Env["SLIPWAY_PR"]
	}
	for _, name := range []string{"SLIPWAY_EVENT", "SLIPWAY_BASE_BRANCH", "SLIPWAY_UPSTREAM_RUN"} {
		values[name] = step.Env[name]
	}
	return values
}

// Withheld returns the variables that a rendered step does not get, because its key leaves them out: those that
// differ in every run and that it does not name, and the outputs of steps that it does not wait for.
func Withheld(r *ci.Run, step *ci.Step) (names []string) {
	if !step.SkipIfPassed {
		return nil
	}
	text := namingText(r, step)
	for name := range perRun(r, step, nil) {
		if !hasWord(text, name) {
			names = append(names, name)
		}
	}
	before := Ancestors(r.Workflow, step)
	for i := range r.Workflow.Steps {
		other := &r.Workflow.Steps[i]
		for output := range other.Outputs {
			name := ci.OutputEnv(other.ID, output)
			_, own := step.Env[name]
			if !before[other.ID] && !own {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return names
}

// variables returns what a step gets of the variables that its workflow and run decide. The agent layers them in the same order.
func variables(r *ci.Run, step *ci.Step, at *ci.Attempt) map[string]string {
	all := expr.Variables(r, step.ID)
	maps.Copy(all, step.Env)
	maps.Copy(all, perRun(r, step, at))
	for _, name := range Withheld(r, step) {
		delete(all, name)
	}
	return all
}

// namingText joins the texts in which a step can name a variable. Of its variables, the values in the
// file count: the rendered ones can hold a commit's branch name.
func namingText(r *ci.Run, step *ci.Step) string {
	written := r.Workflow.Step(step.ID).Env
	values := slices.Concat(slices.Collect(maps.Values(written)), slices.Collect(maps.Values(r.Workflow.Env)))
	return strings.Join(slices.Concat([]string{step.Commands()}, step.Shell, values), "\n")
}

func hasWord(text, word string) bool {
	if !strings.Contains(text, word) {
		return false
	}
	separates := func(c rune) bool {
		letter := ('A' <= c && c <= 'Z') || ('a' <= c && c <= 'z')
		digit := '0' <= c && c <= '9'
		return !letter && !digit && c != '_'
	}
	return slices.Contains(strings.FieldsFunc(text, separates), word)
}

// Ancestors returns the IDs of the steps that a step waits for, directly or not.
func Ancestors(w *ci.Workflow, step *ci.Step) map[string]bool {
	needs := make(map[string][]string, len(w.Steps))
	for i := range w.Steps {
		needs[w.Steps[i].ID] = w.Steps[i].Needs
	}
	found := map[string]bool{}
	open := slices.Clone(step.Needs)
	for len(open) > 0 {
		id := open[0]
		open = open[1:]
		if !found[id] {
			found[id] = true
			open = append(open, needs[id]...)
		}
	}
	return found
}
