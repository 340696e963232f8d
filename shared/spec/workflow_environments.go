package spec

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr/suggest"
)

const (
	maxEnvironments = 50
	environmentForm = "a-z, 0-9, _ and -, starting with a letter or digit, at most 63"
)

var (
	environmentKeys = keySet{what: "an environment", known: words(`params skip`)}
	environmentName = lazyregexp.New(`^[a-z0-9][a-z0-9_-]{0,62}$`)
)

// environments reads a mapping of environments to their settings, or a list of names. The
// parameters must have been read.
func (p *parser) environments(n *yaml.Node) {
	if n.Kind != yaml.MappingNode {
		names := &yaml.Node{Kind: yaml.MappingNode}
		for _, item := range oneOrMore(n) {
			names.Content = append(names.Content, item, &yaml.Node{Kind: yaml.MappingNode})
		}
		n = names
	}
	m := p.pairs(n, "environments")
	for i, name := range m.list {
		if i == maxEnvironments {
			p.errorf(m.keys[name], codeLimit, "", "more than %d environments", maxEnvironments)
			return
		}
		if !environmentName.MatchString(name) {
			p.errorf(m.keys[name], codeValue, environmentForm, "an environment cannot be called %s", short(name))
		}
		e := ci.WorkflowEnvironment{Name: name}
		if v := m.vals[name]; !isNull(v) {
			p.environment(p.mapping(v, environmentKeys), &e)
		}
		p.w.Environments = append(p.w.Environments, e)
	}
}

func (p *parser) environment(m *mapping, e *ci.WorkflowEnvironment) {
	if v := m.at("params"); v != nil {
		e.Params = p.environmentParams(v)
	}
	if v := m.at("skip"); v != nil {
		for _, item := range oneOrMore(v) {
			if id, ok := p.text(item, "skip"); ok {
				e.Skip, p.skipped = append(e.Skip, id), append(p.skipped, item)
			}
		}
	}
}

func (p *parser) environmentParams(n *yaml.Node) map[string]string {
	m := p.pairs(n, "params")
	if m == nil {
		return nil
	}
	names := make([]string, len(p.w.Params))
	for i := range names {
		names[i] = p.w.Params[i].Name
	}
	values := map[string]string{}
	for _, name := range m.list {
		i, v := slices.Index(names, name), m.vals[name]
		if i < 0 {
			p.errorf(m.keys[name], codeValue, p.suggestion(name, names), "the workflow has no parameter %s", short(name))
			continue
		}
		if v.ShortTag() == "!!float" && p.w.Params[i].Type == ci.ParamNumber {
			v = textNode(v, v.Value)
		}
		text, ok := p.version(v, name)
		value, err := canonical(&p.w.Params[i], text)
		if strings.Contains(text, "${{") {
			p.errorf(v, codeTemplate, "", "the parameters of an environment are not templated")
		} else if ok && err != nil {
			p.errorf(v, codeValue, "", "parameter %s: %s", name, err)
		}
		values[name] = value
	}
	return values
}

// environmentSkips checks the ids that environments skip, once all steps are known.
func (p *parser) environmentSkips() {
	if len(p.skipped) == 0 {
		return
	}
	known := map[string]bool{}
	for _, id := range p.stepIDs() {
		known[id] = true
	}
	for _, n := range p.skipped {
		if !known[n.Value] {
			p.errorf(n, codeUnknownID, p.suggestion(n.Value, p.stepIDs()), "no step has the id %s", short(n.Value))
		}
	}
}

// EnvironmentParams checks the environment chosen for a run and returns the environment's
// parameters with the given ones over them. A workflow that lists no environments runs for
// any. The error is of kind ci.Invalid.
func EnvironmentParams(w *ci.Workflow, name string, given map[string]string) (map[string]string, error) {
	e := w.Environment(name)
	switch {
	case name == "":
		return given, nil
	case e != nil:
		params := make(map[string]string, len(e.Params)+len(given))
		maps.Copy(params, e.Params)
		maps.Copy(params, given)
		return params, nil
	case len(w.Environments) > 0:
		var names []string
		for _, e := range w.Environments {
			names = append(names, e.Name)
		}
		hint := "it has " + strings.Join(names, ", ")
		if near := suggest.Nearest(short(name), names); near != "" {
			hint = "did you mean " + near + "?"
		}
		return nil, ci.FieldErrorf(ci.Invalid, "environment", "workflow %s has no environment %q: %s", w.Name, short(name), hint)
	case !environmentName.MatchString(name):
		return nil, ci.FieldErrorf(ci.Invalid, "environment", "an environment cannot be called %q: use %s", short(name), environmentForm)
	}
	return given, nil
}

// triggerEnvironment returns the environment that a trigger's mapping names, else the one
// directly under on.
func (p *parser) triggerEnvironment(trigger *yaml.Node) string {
	if trigger.Kind != yaml.MappingNode {
		return p.onEnvironment
	}
	v := p.pairs(trigger, "on").at("environment")
	if v == nil || isNull(v) {
		return p.onEnvironment
	}
	name, ok := p.text(v, "environment")
	if _, err := EnvironmentParams(p.w, name, nil); ok && err != nil {
		p.errorf(v, codeValue, "", "%s", err)
	}
	return name
}

// eventEnvironment records the environment of an event, and returns its parameters.
func (p *parser) eventEnvironment(on *ci.Triggers, n *yaml.Node, events ...ci.TriggerEvent) map[string]string {
	name := p.triggerEnvironment(n)
	if name == "" {
		return nil
	}
	if on.Environments == nil {
		on.Environments = map[ci.TriggerEvent]string{}
	}
	for _, event := range events {
		on.Environments[event] = name
	}
	params, _ := EnvironmentParams(p.w, name, nil) // triggerEnvironment has reported it
	return params
}
