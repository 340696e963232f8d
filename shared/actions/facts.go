package actions

import (
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/ci"
)

// facts is what a job's expressions see, as far as that is known without a run.
type facts struct {
	contexts object
	// wholeMatrix means that a member which the matrix lacks is null. In other contexts, it is unknown.
	wholeMatrix bool
	// events has the possible values of github.event_name, or none if they are unknown.
	events []string
	// github has the other members of that context that are known for the events.
	github object
	// work is the budget of all evaluations, or nil if each has its own.
	work *int
}

// The values of the status functions.
var (
	afterSuccess = map[string]bool{"always": true, "success": true}
	afterFailure = map[string]bool{"always": true, "failure": true}
	afterSkip    = map[string]bool{"always": true}
)

func linuxFacts() facts { return facts{contexts: object{"runner": object{"os": "Linux"}}} }

func (f facts) with(context string, members object) facts {
	f.contexts = maps.Clone(f.contexts)
	f.contexts[context] = members
	return f
}

func (f facts) inCombination(frame ci.ActionsFrame) facts {
	f.wholeMatrix = true
	return f.with("matrix", decodeObject(frame.Matrix))
}

func (f facts) unknown(ref actionsexpr.Reference) bool {
	if ref.Context == "matrix" && f.wholeMatrix {
		return false
	}
	members, _ := f.contexts[ref.Context].(object)
	for name := range members {
		if strings.EqualFold(name, ref.Member) {
			return false
		}
	}
	return true
}

// decides reports whether the facts suffice for all expressions in a text.
func (f facts) decides(template string) bool {
	return !slices.ContainsFunc(references(template), f.unknown)
}

// decidesValue is decides for all texts in a decoded document.
func (f facts) decidesValue(v any) bool {
	switch v := v.(type) {
	case string:
		return f.decides(v)
	case []any:
		return !slices.ContainsFunc(v, func(item any) bool { return !f.decidesValue(item) })
	case object:
		return f.decidesValue(slices.Collect(maps.Values(v)))
	}
	return true
}

// predict evaluates a condition for each event. A nil status leaves the status functions unknown.
func (f facts) predict(condition string, status map[string]bool) actionsexpr.Truth {
	under := func(f facts) actionsexpr.Truth {
		return actionsexpr.Scope{Contexts: f.contexts, Status: status, Work: f.work}.Predict(condition, f.unknown)
	}
	if len(f.events) == 0 {
		return under(f)
	}
	var results []actionsexpr.Truth
	for _, event := range f.events {
		github := object{"event_name": event}
		maps.Copy(github, f.github)
		results = append(results, under(f.with("github", github)))
	}
	if slices.Min(results) != slices.Max(results) {
		return actionsexpr.Maybe
	}
	return results[0]
}

// combinations returns the facts of each combination of a job. It leaves out the parts of a matrix that only a run computes.
func (f facts) combinations(job *ci.ActionsJob) (all []facts) {
	if job.Strategy == "" {
		return []facts{f.inCombination(ci.ActionsFrame{})}
	}
	matrix := decodeObject(job.Strategy)["matrix"]
	whole := f.decidesValue(matrix)
	axes, _ := matrix.(object)
	if !whole {
		maps.DeleteFunc(axes, func(key string, v any) bool { return key == "exclude" || !f.decidesValue(v) })
	}
	frames, err := combinations(&ci.ActionsJob{Strategy: encode(object{"matrix": matrix})}, newScope(f.contexts))
	if err != nil {
		return []facts{f}
	}
	for _, frame := range frames {
		combination := f.inCombination(frame)
		combination.wholeMatrix = whole
		all = append(all, combination)
	}
	return all
}

// inCalled returns the facts in the file that a job calls.
func (f facts) inCalled(job *ci.ActionsJob, file *ci.ActionsFile) facts {
	inputs := object{}
	for _, input := range file.Inputs {
		template, given := job.With[strings.ToLower(input.Name)]
		if !given {
			template = input.Default
		}
		value, err := newScope(f.contexts).value(template)
		if err == nil {
			value, err = typed(input, value)
		}
		if err == nil && f.decides(template) {
			inputs[input.Name] = value
		}
	}
	called := linuxFacts().with("inputs", inputs)
	called.events = f.events
	called.github = f.github
	return called
}
