package spec

import (
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

// inputs reads the inputs of all steps, once their ids are known, and adds them to needs. A
// step without needs still waits for every step above it, so that inputs never lets a deploy
// overtake the tests.
func (p *parser) inputs(index map[string]int) {
	total := 0
	for i := range p.w.Steps {
		s, sn := &p.w.Steps[i], p.steps[i]
		list := sn.m.at("inputs")
		if list == nil || !s.OnAgent() {
			continue
		}
		seen := map[string]bool{}
		for _, item := range oneOrMore(list) {
			if item.Kind != yaml.ScalarNode {
				p.errorf(item, codeType, "declare values as params at the top of the file", "inputs must be a list of step ids, not %s", kindName(item))
				continue
			}
			for _, j := range p.providers(i, item, index) {
				if from := &p.w.Steps[j]; !seen[from.ID] {
					seen[from.ID], from.Provides = true, true
					s.Inputs = append(s.Inputs, ci.Input{Step: from.ID})
				}
			}
		}
		if total += len(s.Inputs); total > maxNeeds {
			p.errorf(list, codeLimit, "", "the steps have more than %d inputs in total", maxNeeds)
			return
		}
	}
}

// providers checks one item of the inputs of step i. It returns the named steps that have artifacts.
func (p *parser) providers(i int, item *yaml.Node, index map[string]int) (found []int) {
	s, sn, id := &p.w.Steps[i], p.steps[i], item.Value
	steps := p.needed(id)
	if len(steps) == 0 {
		return nil // a group with errors
	}
	first, ok := index[steps[0]]
	implied := ok && s.Finally && !p.w.Steps[first].Finally
	switch {
	case !ok:
		p.errorf(item, codeUnknownID, p.suggestion(id, p.stepIDs()), "no step has the id %s", short(id))
	case first == i || id == s.Group():
		p.errorf(item, codeCycle, "", "step %s cannot be its own input", id)
	case !s.Finally && p.w.Steps[first].Finally:
		p.errorf(item, codeValue, "", "step %s of finally runs after all others and cannot be an input", id)
	case !sn.has && !implied && first > i-sn.siblings:
		p.errorf(item, codeValue, "move it up, or set needs", "the input %s is below step %s, which runs in series", id, s.ID)
	default:
		for _, step := range steps {
			if j := index[step]; slices.ContainsFunc(p.w.Steps[j].Artifacts, func(a ci.ArtifactSpec) bool { return a.Report() == "" }) {
				found = append(found, j)
			}
		}
		if found == nil {
			p.errorf(item, codeValue, "add artifacts to it, or use needs", "step %s has no artifacts", id)
		} else if sn.has && !implied && sn.needs[id] == nil {
			sn.needs[id], s.Needs = item, append(slices.Clip(s.Needs), id)
		}
	}
	return found
}
