package spec

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// Expansion works on YAML nodes: it copies a step, replaces matrix.NAME and with.NAME,
// and hands the copy to parser.step. Every key of a step can therefore use these values,
// and each copy is validated like a step that was written out.

const (
	// maxExpansion bounds the work and the size of all copies together, in bytes.
	maxExpansion = 16 << 20
	nodeCost     = 64
	maxIDLength  = 64
)

// expansion is the parser's state for matrices, shards and templates.
type expansion struct {
	binder    expr.Binder
	spent     int                 // of maxExpansion
	groups    map[string]*group   // by id
	bound     map[*yaml.Node]bool // conditions in which a value was replaced
	templates map[string]*stepTemplate
}

// group is a step of the file that has a matrix or shards.
type group struct {
	id    *yaml.Node // for messages
	steps []string
}

// spend charges the expansion budget and reports whether any is left.
func (p *parser) spend(at *yaml.Node, cost int) bool {
	if p.spent > maxExpansion {
		return false
	}
	if p.spent += cost; p.spent > maxExpansion {
		p.errorf(at, codeLimit, "use fewer combinations, or move scripts into files of the repository",
			"the workflow expands to more than %d MiB", maxExpansion>>20)
	}
	return p.spent <= maxExpansion
}

// expand reads one item of steps or finally; number is its place in the list, from 1.
func (p *parser) expand(n *yaml.Node, number int, finally bool) {
	m := p.mapping(n, stepKeys)
	switch {
	case m == nil:
	case m.has("matrix") || m.has("shards"):
		p.group(m, number, finally)
	default:
		p.step(p.applyTemplate(m), number, finally)
	}
}

// group expands a step into one step for each combination and shard.
func (p *parser) group(m *mapping, number int, finally bool) {
	head := ci.Step{Finally: finally}
	if v := m.at("name"); v != nil {
		head.Name = templateText.ReplaceAllString(v.Value, "")
	}
	p.stepID(m, &head, number)
	g := p.newGroup(m, head.ID)
	x := &matrix{rows: []combination{{}}}
	if v := m.at("matrix"); v != nil {
		if x = p.matrix(v); x == nil {
			delete(p.groups, head.ID)
			p.step(placeholder(m, textNode(g.id, head.ID)), number, finally)
			return
		}
		p.adviseMatrix(m, x)
	}
	size, start, before := cost(m.node), len(p.steps), p.errors
	for i, id := range x.ids(head.ID) {
		if !p.spend(m.node, size) {
			return
		}
		row, variant := m, ci.Variant{Group: head.ID, MaxParallel: x.maxParallel, FailFast: x.failFast}
		if m.has("matrix") {
			values := x.values(x.rows[i])
			row, variant.Matrix = p.bindStep(m, expr.RootMatrix, values), make(map[string]string, len(values))
			for name, v := range values {
				variant.Matrix[name] = v.Text
			}
		}
		if v := row.at("shards"); v != nil {
			variant.Shards, _ = p.integer(v, "shards", 1, MaxSteps)
		}
		// Each remaining combination is at least one step.
		if total := len(p.steps) + max(variant.Shards, 1) + len(x.rows) - i - 1; total > MaxSteps {
			p.errorf(firstKey(m, "shards", "matrix"), codeLimit, "use fewer combinations or shards",
				"step %s expands the workflow to more than %d steps", head.ID, MaxSteps)
			return
		}
		for variant.Shard = range max(variant.Shards, 1) {
			if p.errors > before || variant.Shard > 0 && !p.spend(m.node, size) {
				return // the other copies would repeat the error
			}
			member := p.applyTemplate(memberOf(row, m, id, x.label(x.rows[i]), variant))
			count := len(p.steps)
			if p.step(member, number, finally); len(p.steps) > count {
				own := variant
				p.w.Steps[count].Variant, p.steps[count].siblings = &own, count-start
				g.steps = append(g.steps, p.w.Steps[count].ID)
			}
		}
	}
}

// firstKey returns the node of the first of keys that m has, else m's own.
func firstKey(m *mapping, keys ...string) *yaml.Node {
	for _, key := range keys {
		if n := m.keys[key]; n != nil {
			return n
		}
	}
	return m.node
}

func (p *parser) newGroup(m *mapping, id string) *group {
	g := &group{id: firstKey(m, "id", "name")}
	if other := p.groups[id]; other != nil {
		p.errorf(g.id, codeDuplicate, "", "the step in line %d has the id %s already", other.id.Line, short(id))
	}
	p.groups[id] = g
	return g
}

// ids returns an id for each combination: the group's id and the values, or the group's id
// and a number if the values do not give distinct ids that are short enough.
func (x *matrix) ids(group string) []string {
	const suffix = len("-2000") // of a combination's number, or of a shard's index
	stem := group[:min(len(group), maxIDLength-2*suffix)]
	if len(x.names) == 0 {
		return []string{stem}
	}
	ids, seen := make([]string, len(x.rows)), make(map[string]bool, len(x.rows))
	for i, c := range x.rows {
		label := slug(strings.Join(x.label(c), "-"))
		ids[i] = group + "-" + label
		if label == "" || seen[label] || len(ids[i]) > maxIDLength-suffix {
			for i := range ids {
				ids[i] = stem + "-" + strconv.Itoa(i+1)
			}
			break
		}
		seen[label] = true
	}
	return ids
}

// memberOf gives a combination's copy of a step its own id and name. A name that uses
// matrix values gets no label.
func memberOf(row, written *mapping, id string, label []string, v ci.Variant) *mapping {
	m := row.clone()
	name := textNode(m.node, v.Group)
	if m.has("name") {
		if name = m.at("name"); name != written.at("name") {
			label = nil
		}
	}
	if v.Shards > 0 {
		id, label = id+"-"+strconv.Itoa(v.Shard), append(slices.Clip(label), fmt.Sprintf("shard %d", v.Shard))
	}
	if len(label) > 0 && name.Kind == yaml.ScalarNode {
		name = textNode(name, name.Value+" ("+short(strings.Join(label, ", "))+")")
	}
	m.vals["id"], m.vals["name"] = textNode(firstKey(m, "id", "name"), id), name
	return m
}

func (m *mapping) clone() *mapping {
	return &mapping{node: m.node, keys: maps.Clone(m.keys), vals: maps.Clone(m.vals), list: slices.Clone(m.list)}
}

// cost estimates the bytes that one copy of a step takes. The matrix itself is not copied.
func cost(n *yaml.Node) int {
	n = deref(n)
	total := nodeCost + len(n.Value)
	for i, c := range n.Content {
		if n.Kind != yaml.MappingNode || i%2 == 0 || n.Content[i-1].Value != "matrix" {
			total += cost(c)
		}
	}
	return total
}

// bindStep returns a copy of a step in which root.NAME is replaced. Scripts are never
// templated, and parser.script reports a ${{ in them.
func (p *parser) bindStep(m *mapping, root string, values map[string]expr.Value) *mapping {
	out := m.clone()
	if v := m.at("services"); v != nil {
		p.serviceIfs.mark(p, v)
	}
	for _, key := range m.list {
		switch v := m.vals[key]; key {
		case "id", "matrix", "run", "command", "before", "after":
		case "if":
			if out.vals[key] = p.bind(v, expr.Condition, root, values); out.vals[key] != v {
				p.bound[out.vals[key]] = true
			}
		default:
			out.vals[key] = p.bind(v, expr.Text, root, values)
		}
	}
	return out
}

// bind returns n with root.NAME replaced in all its values, or n itself if it has none.
func (p *parser) bind(n *yaml.Node, kind expr.Kind, root string, values map[string]expr.Value) *yaml.Node {
	if n = deref(n); n.Kind == yaml.ScalarNode {
		return p.bindScalar(n, kind, root, values)
	}
	out := n
	for i, c := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 {
			continue
		}
		if bound := p.bind(c, kind, root, values); bound != deref(c) {
			if out == n {
				copied := *n
				out, copied.Content = &copied, slices.Clone(n.Content)
			}
			out.Content[i] = bound
		}
	}
	return out
}

func (p *parser) bindScalar(n *yaml.Node, kind expr.Kind, root string, values map[string]expr.Value) *yaml.Node {
	if !strings.Contains(n.Value, root) || p.spent > maxExpansion {
		return n
	}
	if p.serviceIfs.nodes[n] {
		kind = expr.Condition
	}
	v, err := p.binder.Bind(kind, n.Value, root, values)
	if err != nil {
		line, col := p.source.place(n, err.Off)
		p.errorAt(line, col, codeExpr, err.Hint, "%s", err.Msg)
		return n
	}
	if v.Text == n.Value || !p.spend(n, len(v.Text)) {
		return n
	}
	out := textNode(n, v.Text)
	switch {
	case v.Text == "" || expr.HasTemplate(v.Text):
	case v.Type == ci.ParamBoolean:
		out.Tag = "!!bool"
	case v.Type == ci.ParamInteger:
		out.Tag = "!!int"
	}
	return out
}

// needed returns the steps that an item of needs names: a group's steps, or the id itself.
func (p *parser) needed(id string) []string {
	if g := p.groups[id]; g != nil {
		return g.steps
	}
	return []string{id}
}

// groupIDs refuses a step that has the id of a group.
func (p *parser) groupIDs(index map[string]int) {
	for id, g := range p.groups {
		if i, ok := index[id]; ok {
			p.errorf(g.id, codeDuplicate, "", "the step in line %d has the id %s too", p.w.Steps[i].Line, short(id))
		}
	}
}
