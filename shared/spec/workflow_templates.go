package spec

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

var (
	templateKeys = keySet{what: "a template", known: words(`description params step`)}
	templateName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._@/-]{0,63}$`)
	// callerKeys place a step in its workflow, so a template cannot set them.
	callerKeys = words(`id needs inputs skip_with matrix shards uses with`)
	paramRef   = regexp.MustCompile(`^\$\{\{\s*params\.(\w+)\s*\}\}$`)
)

// stepTemplate is a step with typed parameters, which other steps instantiate with uses.
type stepTemplate struct {
	name   *yaml.Node
	params []ci.Param
	step   *mapping // nil if the template has errors
	cost   int
}

// defineTemplates reads the templates of the workflow or of an included file. All files
// share one namespace.
func (p *parser) defineTemplates(n *yaml.Node) {
	m := p.pairs(n, "templates")
	if m == nil {
		return
	}
	for _, name := range m.list {
		key := m.keys[name]
		if other := p.templates[name]; other != nil {
			p.errorf(key, codeDuplicate, "rename one of them", "%s already defines the template %s", p.source.position(other.name), short(name))
		} else if !templateName.MatchString(name) {
			p.errorf(key, codeValue, "letters, digits and . _ @ / -, at most 64", "a template cannot be called %s", short(name))
		} else {
			p.templates[name] = p.defineTemplate(key, m.vals[name])
		}
	}
}

func (p *parser) defineTemplate(name, n *yaml.Node) *stepTemplate {
	t, before := &stepTemplate{name: name}, p.errors
	m := p.mapping(n, templateKeys)
	if v := m.at("description"); v != nil {
		p.brief(v, "description", MaxDescription)
	}
	if v := m.at("params"); v != nil {
		t.params = p.paramList(v)
	}
	if !m.has("step") {
		p.errorf(name, codeMissing, "put the keys of the step under step:", "the template %s has no step", name.Value)
		return t
	}
	step := p.mapping(m.at("step"), stepKeys)
	for _, key := range callerKeys {
		if step.has(key) {
			p.errorf(step.keys[key], codeValue, "set it in the step that uses the template", "a template cannot set %s", key)
		}
	}
	if p.errors == before {
		t.step, t.cost = step, cost(n)
	}
	return t
}

// applyTemplate returns a step with the keys of the template that it uses. The step's own
// keys replace the template's, except that env is merged.
func (p *parser) applyTemplate(m *mapping) *mapping {
	if !m.has("uses") {
		if m.has("with") {
			p.errorf(m.keys["with"], codeValue, "name a template with uses", "with has no effect without uses")
		}
		return m
	}
	before := p.errors
	t := p.usedTemplate(m.at("uses"))
	if t == nil || t.step == nil || !p.spend(m.node, t.cost) {
		return placeholder(m, cmp.Or(m.at("id"), m.at("name")))
	}
	values, env := p.arguments(m, t)
	if p.errors > before {
		return placeholder(m, cmp.Or(m.at("id"), m.at("name")))
	}
	out, inherited := m.clone(), p.bindStep(t.step, expr.RootWith, values)
	if p.errors > before {
		return placeholder(m, cmp.Or(m.at("id"), m.at("name")))
	}
	for _, key := range inherited.list {
		replaced := m.has(key) || (key == "run" || key == "shell") && m.has("command") || key == "command" && m.has("run")
		if !replaced {
			out.put(inherited.keys[key], key, inherited.vals[key])
		}
	}
	for _, layer := range []*mapping{inherited, m} {
		if v := layer.at("env"); v != nil {
			env.overlay(p.variables(v))
		}
	}
	if len(env.list) > 0 {
		out.vals["env"] = env.toNode()
	}
	return out
}

// placeholder stands in for a step that cannot be expanded, so that its needs are still
// checked and the steps that need it are not blamed. Its id derives from name, if not nil.
func placeholder(m *mapping, name *yaml.Node) *mapping {
	out := &mapping{node: m.node, keys: map[string]*yaml.Node{}, vals: map[string]*yaml.Node{}}
	if name != nil {
		out.put(name, "name", name)
	}
	templated := func(n *yaml.Node) bool { return expr.HasTemplate(n.Value) }
	if v := m.at("needs"); v != nil && !slices.ContainsFunc(oneOrMore(v), templated) {
		out.put(m.keys["needs"], "needs", v)
	}
	out.put(m.node, "image", textNode(m.node, "placeholder:1"))
	out.put(m.node, "timeout", textNode(m.node, "1m"))
	return out
}

func (p *parser) usedTemplate(n *yaml.Node) *stepTemplate {
	name, ok := p.text(n, "uses")
	t := p.templates[name]
	if !ok || t != nil || p.includeFailed {
		return t
	}
	hint := "define it under templates, or include a file that does"
	if strings.Contains(name, "/") && strings.Contains(name, "@") {
		hint = "uses names a template, not a GitHub action; see `slipway docs ci/migrating`"
	} else if p.budget > len(p.templates) && len(p.templates) > 0 {
		if near := p.suggestion(name, slices.Sorted(maps.Keys(p.templates))); near != "" {
			hint = near
		}
	}
	p.errorf(n, codeValue, hint, "no template is called %s", short(name))
	return nil
}

// arguments checks with against a template's parameters. It returns their values, and
// the variables that hold them.
func (p *parser) arguments(m *mapping, t *stepTemplate) (map[string]expr.Value, *mapping) {
	var given *mapping
	if v := m.at("with"); v != nil {
		given = p.pairs(v, "with")
	}
	values := make(map[string]expr.Value, len(t.params))
	env := &mapping{node: m.node, keys: map[string]*yaml.Node{}, vals: map[string]*yaml.Node{}}
	var names []string
	for i := range t.params {
		param, at := &t.params[i], m.at("uses")
		v := expr.Value{Type: param.Type}
		switch {
		case given.has(param.Name):
			at = given.at(param.Name)
			v.Text = p.argument(at, param)
		case param.Default != nil:
			v.Text = *param.Default
		default:
			p.errorf(at, codeMissing, describe(param), "the template %s needs with.%s", t.name.Value, param.Name)
		}
		values[param.Name], names = v, append(names, param.Name)
		env.put(at, ci.WithEnv(param.Name), textNode(at, v.Text))
	}
	if given != nil {
		for _, name := range given.list {
			if _, ok := values[name]; !ok {
				p.errorf(given.keys[name], codeUnknownKey, p.suggestion(name, names), "the template %s has no parameter %s", t.name.Value, short(name))
			}
		}
	}
	return values, env
}

// argument reads one value of with. A value that only the run knows cannot be checked
// here, so it must be valid whatever it turns out to be.
func (p *parser) argument(n *yaml.Node, param *ci.Param) string {
	text, ok := p.version(n, param.Name)
	if !ok {
		return ""
	}
	if !expr.HasTemplate(text) {
		value, err := canonical(param, text)
		if err != nil {
			p.errorf(n, codeValue, "", "with.%s: %s", param.Name, err)
		}
		return value
	}
	source := &ci.Param{Type: ci.ParamString}
	if ref := paramRef.FindStringSubmatch(text); ref != nil {
		if i := slices.IndexFunc(p.w.Params, func(o ci.Param) bool { return o.Name == ref[1] }); i >= 0 {
			source = &p.w.Params[i]
		}
	}
	if !accepts(param, source) {
		p.errorf(n, codeType, "pass a constant, or a workflow parameter with the same type and limits",
			"with.%s: this value is known only when the step starts, and %s", param.Name, describe(param))
	}
	return text
}

// accepts reports whether every valid value of source is a valid value of param.
func accepts(param, source *ci.Param) bool {
	switch {
	case param.Type == ci.ParamString && param.MinLength == 0 && param.MaxLength == 0 && param.Pattern == "":
		return true
	case source.Type == ci.ParamChoice && param.Type != ci.ParamBoolean && param.Type != ci.ParamInteger && param.Type != ci.ParamNumber:
		return !slices.ContainsFunc(source.Options, func(option string) bool { _, err := canonical(param, option); return err != nil })
	}
	return param.Type == source.Type &&
		(param.Min == nil || source.Min != nil && *source.Min >= *param.Min) &&
		(param.Max == nil || source.Max != nil && *source.Max <= *param.Max) &&
		source.MinLength >= param.MinLength &&
		(param.MaxLength == 0 || source.MaxLength > 0 && source.MaxLength <= param.MaxLength) &&
		(param.Pattern == "" || param.Pattern == source.Pattern)
}

// overlay sets the pairs of top in m. top may be nil.
func (m *mapping) overlay(top *mapping) {
	if top == nil {
		return
	}
	for _, key := range top.list {
		if !m.has(key) {
			m.list = append(m.list, key)
		}
		m.keys[key], m.vals[key] = top.keys[key], top.vals[key]
	}
}

func (m *mapping) toNode() *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode, Line: m.node.Line, Column: m.node.Column}
	for _, key := range m.list {
		n.Content = append(n.Content, textNode(m.keys[key], key), m.vals[key])
	}
	return n
}
