package actions

import (
	"encoding/json"
	"maps"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
)

// maxCheapWork is the budget of a cheapScope.
const maxCheapWork = 128 << 10

// object is a context or a JSON object.
type object = map[string]any

// scope is what expressions see.
type scope struct {
	contexts object
	// status has the values of success, failure and the other status functions.
	status map[string]bool
	work   *int
}

func newScope(contexts object) scope { return scope{contexts: contexts, work: new(int)} }

// cheapScope is for what is only displayed or linted, and is evaluated for every combination.
func cheapScope(contexts object) scope {
	return scope{contexts: contexts, work: new(actionsexpr.MaxWork - maxCheapWork)}
}

// with returns the scope with more contexts.
func (s scope) with(more object) scope {
	s.contexts = maps.Clone(s.contexts)
	maps.Copy(s.contexts, more)
	return s
}

func (s scope) evaluator() *actionsexpr.Scope {
	return &actionsexpr.Scope{Contexts: s.contexts, Status: s.status, Work: s.work}
}

func (s scope) charge(work int) error                { return s.evaluator().Charge(work) }
func (s scope) value(template string) (any, error)   { return s.evaluator().Value(template) }
func (s scope) text(template string) (string, error) { return s.evaluator().Text(template) }
func (s scope) condition(src string) (bool, error)   { return s.evaluator().Condition(src) }

func (s scope) boolean(template string, fallback bool) (bool, error) {
	return s.evaluator().Bool(template, fallback)
}

// document decodes JSON and evaluates the templates in its strings.
func (s scope) document(src string) (any, error) {
	if err := s.charge(actionsexpr.ParseCost * len(src)); err != nil {
		return nil, err
	}
	var v any
	if err := json.Unmarshal([]byte(src), &v); err != nil {
		return nil, err
	}
	return s.evaluator().Fill(v)
}
