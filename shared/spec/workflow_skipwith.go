package spec

import (
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const (
	codeGate = "skipped_gate"
	// maxSkipWith bounds the steps that one skip_with names, with groups expanded.
	maxSkipWith = 40
)

// skipWith reads the skip_with of all steps, once their ids are known. It adds the named steps to
// needs and their states to the condition, so that a run needs nothing new to honor the key.
// Skipped blocks and inputs skip a step without the key, and an empty list waives the blocks.
func (p *parser) skipWith(index map[string]int) {
	for i := range p.w.Steps {
		s, sn := &p.w.Steps[i], p.steps[i]
		list := sn.m.at("skip_with")
		if list == nil {
			continue
		}
		s.PassesSkippedBlocks = list.Kind == yaml.SequenceNode && len(list.Content) == 0
		var terms []string
		count := 0
		for _, item := range oneOrMore(list) {
			steps := p.skipSources(i, item, index)
			if count += len(steps); count > maxSkipWith {
				p.errorf(item, codeLimit, "name one step that has the same condition", "skip_with names more than %d steps", maxSkipWith)
				break
			}
			if len(steps) > 0 {
				terms = append(terms, notAllSkipped(steps))
			}
		}
		if len(terms) == 0 {
			continue
		}
		if s.Guarded() {
			p.errorf(sn.m.keys["skip_with"], codeValue, "give the block an if of its own",
				"with skip_with, skipping another step would let the steps after %s run without an approval", s.ID)
		}
		if strings.Contains(s.If, "//") { // it may end in a comment
			s.If += "\n"
		}
		if s.If != "" {
			terms = append(terms, "("+s.If+")")
		}
		s.If = strings.Join(terms, " && ")
		p.uses = append(p.uses, use{kind: expr.Condition, src: s.If, node: list, what: "skip_with", step: i, generated: true})
	}
}

func notAllSkipped(steps []string) string {
	terms := make([]string, len(steps))
	for i, id := range steps {
		terms[i] = `steps["` + id + `"].state != "` + string(ci.StepSkipped) + `"`
	}
	if len(terms) == 1 {
		return terms[0]
	}
	return "(" + strings.Join(terms, " || ") + ")"
}

// skipSources checks one item of the skip_with of step i, and returns the steps that it names.
func (p *parser) skipSources(i int, item *yaml.Node, index map[string]int) []string {
	s, sn := &p.w.Steps[i], p.steps[i]
	id, ok := p.text(item, "skip_with")
	steps := p.needed(id)
	if !ok || len(steps) == 0 {
		return nil
	}
	first, ok := index[steps[0]]
	implied := ok && s.Finally && !p.w.Steps[first].Finally
	switch {
	case !ok:
		p.errorf(item, codeUnknownID, p.suggestion(id, p.stepIDs()), "no step has the id %s", short(id))
	case first == i || id == s.Group():
		p.errorf(item, codeCycle, "", "step %s names itself in skip_with", id)
	case !s.Finally && p.w.Steps[first].Finally:
		p.errorf(item, codeValue, "", "step %s of finally runs after all others, so skip_with cannot name it", id)
	case !sn.has && !implied && first > i-sn.siblings:
		p.errorf(item, codeValue, "move it up, or set needs", "step %s is below step %s, which runs in series", id, s.ID)
	default:
		if sn.has && !implied && sn.needs[id] == nil {
			sn.needs[id], s.Needs = item, append(slices.Clip(s.Needs), id)
		}
		return steps
	}
	return nil
}

var (
	deployID     = regexp.MustCompile(`^(deploy|publish|release|promote|ship|rollout)($|[-_.])|[-_.](deploy|publish)$`)
	deployScript = regexp.MustCompile(`(?m)^\s*(\S*/deploy|make deploy|(kubectl|terraform) apply|helm upgrade|npm publish|docker push)\b`)
	gateID       = regexp.MustCompile(`(^|[-_.])(gate|guard|only)($|[-_.])`)
	namesSource  = regexp.MustCompile(`\b(ref\.|run\.event)`)
)

// skippedGates warns of a deployment that relies on the condition of an earlier step, as it could in
// GitHub Actions or CircleCI. Here the dependents of a skipped step run, unless it is a block or their input.
func (p *parser) skippedGates(index map[string]int) {
	if p.errors > 0 {
		return // the needs may have a cycle
	}
	gates := map[int]int{}
	for i := range p.w.Steps {
		s, m := &p.w.Steps[i], p.steps[i].m
		deploys := s.Deploy != nil || s.Block == nil && (deployID.MatchString(s.ID) || deployScript.MatchString(s.Run))
		if !deploys || s.Finally || s.Skip != "" || m.has("skip_with") || namesSource.MatchString(s.If) || strings.Contains(s.If, "steps") {
			continue
		}
		if g := p.gateBefore(i, index, gates); g != noStep {
			id := p.w.Steps[g].ID
			if group := p.w.Steps[g].Group(); group != "" {
				id = group
			}
			p.warnf(firstKey(m, "needs", "id", "name"), codeGate, "add skip_with: ["+id+"], or a condition of its own on ref or run.event",
				"step %s also runs when the condition of step %s skips that step", s.ID, id)
		}
	}
}

// gateBefore returns a step that step i waits for and that looks like a gate, or noStep.
func (p *parser) gateBefore(i int, index map[string]int, known map[int]int) int {
	if g, ok := known[i]; ok {
		return g
	}
	known[i] = noStep
	for _, id := range slices.Backward(p.w.Steps[i].Needs) {
		j := index[id]
		need, condition := &p.w.Steps[j], p.steps[j].m.at("if")
		// Steps in series follow each other without depending on each other.
		chosen := p.steps[i].has
		skipsWithIt := need.Block != nil || slices.Contains(p.w.Steps[i].Inputs, ci.Input{Step: id})
		switch {
		case condition != nil && !skipsWithIt && (gateID.MatchString(id) || chosen && namesSource.MatchString(condition.Value)):
			known[i] = j
		case p.steps[i].has:
			known[i] = p.gateBefore(j, index, known)
		}
		if known[i] != noStep {
			break
		}
	}
	return known[i]
}
