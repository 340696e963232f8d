package spec

import "go.yaml.in/yaml/v4"

var needKeys = keySet{what: "a need", known: words(`step allow_failure`), later: words(`on`)}

// need reads { step, allow_failure }, and returns the node of the step's id, or nil.
func (p *parser) need(n *yaml.Node, sn *stepNode) *yaml.Node {
	m := p.mapping(n, needKeys)
	id := m.at("step")
	if id == nil {
		p.errorf(n, codeMissing, "as in { step: test, allow_failure: true }", "the need names no step")
		return nil
	}
	if !m.has("allow_failure") {
		return id
	}
	if sn.allowFailure == nil {
		sn.allowFailure = map[string]bool{}
	}
	sn.allowFailure[id.Value], _ = p.boolean(m.at("allow_failure"), "allow_failure")
	return id
}

// allowedFailures returns the needs of step i that may fail. An entry for one step of a group overrides the group's.
func (p *parser) allowedFailures(i int, index map[string]int) (allowed []string) {
	sn := p.steps[i]
	for _, id := range p.w.Steps[i].Needs {
		need := &p.w.Steps[index[id]]
		entry := id
		if sn.needs[id] == nil {
			entry = need.Group()
		}
		if !sn.allowFailure[entry] {
			continue
		}
		if need.Block != nil {
			p.errorf(sn.needs[entry], codeValue, "remove allow_failure", "with allow_failure, step %s would run without the approval of %s", p.w.Steps[i].ID, id)
		}
		allowed = append(allowed, id)
		p.allowsFailure = true
	}
	return allowed
}
