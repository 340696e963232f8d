package spec

import (
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// serviceIfs is the parser's state for the key `if` of a step's services.
type serviceIfs struct {
	nodes     map[*yaml.Node]bool // the values of that key, which are conditions and not text
	constants map[string]*bool    // by source; nil if the result depends on the run
}

// mark records the conditions in the value of a step's key `services`, before matrix or with values are bound.
func (c *serviceIfs) mark(p *parser, n *yaml.Node) {
	items := oneOrMore(n)
	if n.Kind == yaml.MappingNode {
		if byID := p.pairs(n, "services"); !byID.has("image") {
			items = nil
			for _, id := range byID.list {
				items = append(items, byID.vals[id])
			}
		}
	}
	for _, item := range items {
		if item.Kind != yaml.MappingNode {
			continue
		}
		if v := p.pairs(item, stepServiceKeys.what).at("if"); v != nil {
			c.nodes[v] = true
		}
	}
}

// read reads a service's condition. One that names nothing, such as a comparison of matrix
// values, is decided now. It reports whether the service can ever start.
func (c *serviceIfs) read(p *parser, n *yaml.Node, svc *ci.StepService, index int) bool {
	var holder ci.Step
	count := len(p.uses)
	p.condition(n, &holder, index)
	result, known := c.constants[holder.If]
	if !known && len(c.constants) < MaxExpressions {
		if refs, errs := expr.NewEnv(&ci.Workflow{}).Check(expr.Condition, holder.If); len(refs)+len(errs) == 0 {
			if value, err := expr.Eval(holder.If, expr.Scope{}); err == nil {
				result = &value
			}
		}
		c.constants[holder.If] = result
	}
	if result == nil {
		svc.If = holder.If
		return true
	}
	p.uses = slices.Delete(p.uses, count, len(p.uses))
	return *result
}
