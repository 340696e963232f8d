package spec

import (
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const (
	maxFields    = 50
	maxApprovers = 100
	maxPriority  = 100
)

var (
	blockKeys       = keySet{what: "block", known: words(`prompt fields allow timeout`)}
	allowKeys       = keySet{what: "allow", known: words(`teams users min not_author`)}
	fieldKeys       = keySet{what: "a field", known: append(words(`key required`), paramKeys.known...)}
	childKeys       = keySet{what: "trigger", known: words(`workflow tenant repo ref params wait pass_through`)}
	manualRetryKeys = keySet{what: "manual_retry", known: words(`allowed reason`)}

	// flowStepKeys are the keys that a step without an agent may have beside block or trigger.
	flowStepKeys = words(`id name needs if if_changed skip skip_with soft_fail timeout manual_retry matrix shards uses with status`)
)

// ordering reads priority and manual_retry over what s has inherited.
func (p *parser) ordering(m *mapping, s *ci.Step) {
	if v := m.at("priority"); v != nil {
		s.Priority, _ = p.integer(v, "priority", -maxPriority, maxPriority)
	}
	v := m.at("manual_retry")
	if v == nil {
		return
	}
	allowed, reason := v, "the workflow sets manual_retry: false"
	if v.Kind == yaml.MappingNode {
		rule := p.mapping(v, manualRetryKeys)
		if text := rule.at("reason"); text != nil {
			reason, _ = p.brief(text, "reason", MaxName)
		}
		if allowed = rule.at("allowed"); allowed == nil {
			p.errorf(v, codeMissing, "as in { allowed: false, reason: ... }", "manual_retry needs allowed")
			return
		}
	}
	s.NoManualRetry = ""
	if yes, ok := p.boolean(allowed, "manual_retry"); ok && !yes {
		s.NoManualRetry = reason
	}
}

// flowStep reads a block, trigger or deploy step, and reports whether the step is one. It
// drops what the step inherited for running on an agent.
func (p *parser) flowStep(m *mapping, s *ci.Step, index int) bool {
	kind := "block"
	if m.keys[kind] == nil {
		kind = "trigger"
	}
	if m.keys[kind] == nil {
		kind = "deploy"
	}
	if m.keys[kind] == nil {
		return false
	}
	if m.at(kind) == nil {
		return true // the mapping has reported the missing value
	}
	for _, key := range m.list {
		if kind == "deploy" && key == "image" {
			continue
		}
		if key != kind && slices.Contains(stepKeys.known, key) && !slices.Contains(flowStepKeys, key) {
			p.errorf(m.keys[key], codeValue, "move it to a step of its own", "a %s step runs on no agent and cannot have %s", kind, key)
		}
	}
	s.Image, s.Executor, s.Docker, s.Checkout = "", "", ci.DockerNone, ci.Checkout{Disabled: true}
	s.PrivateEngine = false
	s.Secrets, s.IDTokens, s.RegistryAuth, s.Retry, s.Shell, s.Timeout = nil, nil, nil, nil, nil, 0
	s.Services, s.Workdir = nil, ""
	s.User = ""
	s.Workspace = ""
	s.IncrementalPaths = nil
	s.SilenceTimeout = 0
	p.stepStatus(m, s)
	p.ordering(m, s)
	if v := m.at("soft_fail"); v != nil {
		if s.SoftFail = p.softFail(v); len(s.SoftFail.ExitCodes) > 0 {
			p.errorf(v, codeValue, "write soft_fail: true", "a %s step has no exit code", kind)
		}
	}
	if v := m.at("timeout"); v != nil {
		s.Timeout, _ = p.duration(v, "timeout")
	}
	if kind == "deploy" {
		s.Deploy, s.Outputs = p.deployStep(m, index), map[string]string{}
		for _, name := range words(`environment service release deployment promotion url`) {
			s.Outputs[name] = name
		}
		return true
	}
	if kind == "trigger" {
		s.Trigger, s.Outputs = p.childRun(m.vals[kind], index), map[string]string{"run": "run"}
		return true
	}
	s.Block = &ci.Block{Prompt: s.Name, Timeout: s.Timeout}
	p.block(m.vals[kind], s, index)
	if s.Guarded() && m.has("if_changed") {
		p.errorf(m.keys["if_changed"], codeValue, "remove if_changed or allow", "with if_changed, the steps after %s could run without an approval", s.ID)
	}
	if s.Guarded() && s.SoftFail.Any {
		p.errorf(m.keys["soft_fail"], codeValue, "remove soft_fail or allow", "with soft_fail, the steps after %s would run without an approval", s.ID)
	}
	return true
}

// block reads true, a prompt or a mapping.
func (p *parser) block(n *yaml.Node, s *ci.Step, index int) {
	prompt := n
	switch {
	case n.ShortTag() == "!!bool" && n.Value == "true":
		return
	case n.ShortTag() == "!!bool":
		p.errorf(n, codeValue, "use if or skip to leave the step out", "block cannot be %s", n.Value)
		return
	case n.Kind != yaml.ScalarNode:
		m := p.mapping(n, blockKeys)
		if v := m.at("timeout"); v != nil {
			s.Block.Timeout, _ = p.duration(v, "timeout")
		}
		if v := m.at("allow"); v != nil {
			s.Block.Allow = p.approvers(v)
		}
		if v := m.at("fields"); v != nil {
			p.fields(v, s)
		}
		prompt = m.at("prompt")
	}
	if prompt != nil {
		s.Block.Prompt, _ = p.template(prompt, "prompt", use{kind: expr.Text, step: index})
	}
}

// approvers reads a mapping, or the teams alone.
func (p *parser) approvers(n *yaml.Node) *ci.Approvers {
	a := &ci.Approvers{Min: 1}
	names := func(n *yaml.Node, what string) []string {
		list := p.texts(n, what, func(n *yaml.Node, what string) (string, bool) { return p.brief(n, what, MaxName) })
		if len(list) == 0 || len(list) > maxApprovers {
			p.errorf(n, codeValue, "", "%s needs 1 to %d names", what, maxApprovers)
		}
		return list
	}
	if n.Kind != yaml.MappingNode {
		a.Teams = names(n, "allow")
		return a
	}
	m := p.mapping(n, allowKeys)
	if v := m.at("teams"); v != nil {
		a.Teams = names(v, "teams")
	}
	if v := m.at("users"); v != nil {
		a.Users = names(v, "users")
	}
	if v := m.at("not_author"); v != nil {
		a.NotAuthor, _ = p.boolean(v, "not_author")
	}
	if v := m.at("min"); v != nil {
		if a.Min, _ = p.integer(v, "min", 1, maxApprovers); len(a.Teams) == 0 && len(a.Users) > 0 && a.Min > len(a.Users) {
			p.errorf(v, codeValue, "", "min is %d, but only %d users may approve", a.Min, len(a.Users))
		}
	}
	return a
}

// fields reads a list of fields with keys, or a mapping like params.
func (p *parser) fields(n *yaml.Node, s *ci.Step) {
	s.Outputs = map[string]string{}
	add := func(key *yaml.Node, m *mapping) {
		name, ok := p.text(key, "key")
		switch {
		case !ok || m == nil:
		case !identifier.MatchString(name):
			p.errorf(key, codeValue, "letters, digits and _, not starting with a digit", "a field cannot be called %s", short(name))
		case s.Outputs[name] != "":
			p.errorf(key, codeDuplicate, "", "the field %s is listed twice", name)
		case len(s.Outputs) == maxFields:
			p.errorf(key, codeLimit, "", "more than %d fields", maxFields)
		default:
			s.Outputs[name] = name
			s.Block.Fields = append(s.Block.Fields, p.field(name, m))
		}
	}
	if n.Kind == yaml.MappingNode {
		if all := p.pairs(n, "fields"); all != nil {
			for _, name := range all.list {
				add(all.keys[name], p.mapping(all.vals[name], fieldKeys))
			}
		}
		return
	}
	items, _ := p.items(n, "fields")
	for _, item := range items {
		if m := p.mapping(item, fieldKeys); m.has("key") {
			add(m.at("key"), m)
		} else if m != nil {
			p.errorf(item, codeMissing, "as in { key: note, type: string }", "the field has no key")
		}
	}
}

func (p *parser) field(name string, m *mapping) ci.Param {
	field := p.paramOf(name, m)
	v := m.at("required")
	if v == nil {
		return field
	}
	switch required, ok := p.boolean(v, "required"); {
	case !ok:
	case required && field.Default != nil:
		p.errorf(v, codeValue, "remove one of them", "a required field cannot have a default")
	case !required && field.Default == nil:
		field.Default = new("")
	}
	return field
}

// childRun reads a workflow's name or a mapping.
func (p *parser) childRun(n *yaml.Node, index int) *ci.ChildRun {
	child, name := &ci.ChildRun{Wait: true, Cancel: true}, n
	if n.Kind != yaml.ScalarNode {
		m := p.mapping(n, childKeys)
		if m == nil {
			return child
		}
		p.childOptions(m, child, index)
		name = m.at("workflow")
	}
	if name == nil || isNull(name) {
		p.errorf(n, codeMissing, "as in { workflow: deploy }", "trigger needs a workflow")
		return child
	}
	child.Workflow, _ = p.brief(name, "workflow", MaxName)
	return child
}

func (p *parser) childOptions(m *mapping, child *ci.ChildRun, index int) {
	if v := m.at("tenant"); v != nil {
		tenant, _ := p.brief(v, "tenant", MaxName)
		child.Tenant = ci.TenantID(tenant)
	}
	if v := m.at("repo"); v != nil {
		child.Repo, _ = p.brief(v, "repo", MaxDescription)
	}
	if v := m.at("ref"); v != nil {
		child.Ref, _ = p.template(v, "ref", use{kind: expr.Text, step: index})
	}
	if v := m.at("params"); v != nil {
		if params := p.pairs(v, "params"); params != nil {
			child.Params = map[string]string{}
			for _, name := range params.list {
				child.Params[name], _ = p.template(params.vals[name], "parameter "+short(name), use{kind: expr.Text, step: index})
			}
		}
	}
	if v := m.at("wait"); v != nil {
		child.Wait, _ = p.boolean(v, "wait")
	}
	if v := m.at("pass_through"); v != nil {
		word, _ := p.oneOf(v, "pass_through", "cancel", "none")
		if child.Cancel = word == "cancel"; child.Cancel && !child.Wait {
			p.errorf(v, codeValue, "remove one of them", "pass_through: cancel needs wait: true")
		}
	}
	child.Cancel = child.Cancel && child.Wait
}

// Fields checks the values that an approver gave for the fields of a block step,
// and returns all of them in canonical text, defaults filled in.
func Fields(s *ci.Step, given map[string]string) (map[string]string, error) {
	values := map[string]string{}
	for i := range s.Block.Fields {
		field := &s.Block.Fields[i]
		text, ok := given[field.Name]
		var err error
		switch {
		case field.Default != nil && (!ok || text == *field.Default):
			values[field.Name] = *field.Default
		case !ok:
			return nil, ci.FieldErrorf(ci.Invalid, field.Name, "field %[1]s is missing: %[2]s (--field %[1]s=VALUE)", field.Name, describe(field))
		default:
			values[field.Name], err = canonical(field, text)
		}
		if err != nil {
			return nil, ci.FieldErrorf(ci.Invalid, field.Name, "field %s: %w", field.Name, err)
		}
	}
	for name := range given {
		if _, known := values[name]; !known {
			return nil, ci.FieldErrorf(ci.Invalid, "fields", "step %s has no field %s", s.ID, short(name))
		}
	}
	return values, nil
}
