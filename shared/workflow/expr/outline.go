package expr

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/parser"
)

// Outline is the logic of an expression as far as lint can follow it: how it combines
// comparisons of a name with constants. Everything else may be true or false.
type Outline struct {
	a           *analysis
	off         int // of the expression in its source
	comparisons map[ast.Node]*comparison
	order       []*comparison
	doubts      []*Error // those that do not depend on a Domain
	element     Ref      // what # stands for while a predicate is read
}

// comparison is `name OP constant`, or a name in a list of constants.
type comparison struct {
	name      Ref // without an offset
	op        string
	constants []constant
	// matchesEmpty is the result of a regular expression for the empty string.
	matchesEmpty bool
}

type constant struct {
	text   string
	number bool
	off    int
}

// Outlines returns the outline of a condition, or of each ${{ }} of a text. It leaves out what does
// not parse, and does not check names: it also reads deny rules, and matrix values before they are bound.
func (e *Env) Outlines(kind Kind, src string) (all []*Outline) {
	parts := []part{{text: src, expr: true}}
	if kind != Condition {
		parts, _ = split(src) // Check reports it
	}
	for _, p := range parts {
		if !p.expr || len(p.text) > MaxSource {
			continue
		}
		a := &analysis{kind: kind, env: e, conf: newConfig(), rw: e.rewrite(p.text)}
		a.rw.src = dashedMatrixName.ReplaceAllStringFunc(a.rw.src, func(name string) string { return strings.ReplaceAll(name, "-", "_") })
		var err error
		if a.tree, err = parser.ParseWithConfig(a.rw.src, a.conf); err == nil {
			o := &Outline{a: a, off: p.off, comparisons: map[ast.Node]*comparison{}}
			ast.Walk(&a.tree.Node, visitor(o.read))
			all = append(all, o)
		}
	}
	return all
}

// dashedMatrixName would parse as a subtraction. An outline spells it with underscores.
var dashedMatrixName = regexp.MustCompile(`\bmatrix\.\w+(-[A-Za-z]\w*)+`)

type visitor func(ast.Node)

// Visit calls the function.
func (v visitor) Visit(n *ast.Node) { v(*n) }

// read records one node. The walk visits the children of a node first.
func (o *Outline) read(n ast.Node) {
	switch x := n.(type) {
	case *ast.MemberNode:
		if r, ok := o.name(x); ok && r.Root == "release" && slices.Contains([]string{"files", "authors", "commits"}, r.Name) {
			o.element = r
		}
	case *ast.CallNode:
		if callee, ok := x.Callee.(*ast.IdentifierNode); ok && callee.Value == "hash" {
			o.doubtPatterns(x.Arguments)
		}
	case *ast.BuiltinNode:
		if op := map[string]string{"hasPrefix": "startsWith", "hasSuffix": "endsWith"}[x.Name]; op != "" && len(x.Arguments) == 2 {
			o.compare(x, op, x.Arguments[0], x.Arguments[1])
		}
	case *ast.BinaryNode:
		o.doubtNil(x)
		o.doubtConstantVersions(x)
		if mirror, ok := mirrored[x.Operator]; ok && !o.compare(x, x.Operator, x.Left, x.Right) && mirror != "" {
			o.compare(x, mirror, x.Right, x.Left)
		}
	}
}

// mirrored has the operators of a comparison, each with its equivalent for swapped operands, if any.
var mirrored = map[string]string{
	"==": "==", "!=": "!=", "<": ">", "<=": ">=", ">": "<", ">=": "<=",
	"in": "has", "startsWith": "", "endsWith": "", "contains": "", "matches": "",
}

// compare records n if it compares a name with constants.
func (o *Outline) compare(n ast.Node, op string, left, right ast.Node) bool {
	name, ok := o.name(left)
	if !ok {
		return false
	}
	c, operands := &comparison{name: name, op: op}, []ast.Node{right}
	if list, isList := right.(*ast.ArrayNode); op == "in" && isList {
		c.op, operands = "==", list.Nodes
	} else if op == "in" {
		return false
	}
	for _, operand := range operands {
		switch x := operand.(type) {
		case *ast.StringNode:
			c.constants = append(c.constants, constant{text: x.Value, off: o.offset(x)})
		case *ast.IntegerNode:
			c.constants = append(c.constants, constant{text: strconv.Itoa(x.Value), number: true, off: o.offset(x)})
		default:
			return false
		}
	}
	if op == "matches" {
		if CheckPattern(c.constants[0].text) != nil {
			return false
		}
		c.matchesEmpty, _ = regexp.MatchString(c.constants[0].text, "") // the pattern is valid
	}
	o.comparisons[n], o.order = c, append(o.order, c)
	return true
}

// name returns the value that a node names.
func (o *Outline) name(n ast.Node) (Ref, bool) {
	switch x := n.(type) {
	case *ast.PointerNode:
		return o.element, o.element.Root != ""
	case *ast.IdentifierNode:
		return Ref{Root: x.Value}, true
	case *ast.MemberNode:
		root, chain := flatten(x)
		var keys []string
		for _, m := range chain {
			key, ok := m.Property.(*ast.StringNode)
			if !ok {
				return Ref{}, false
			}
			keys = append(keys, key.Value)
		}
		switch {
		case root == nil || len(keys) != leafDepth(root.Value, keys):
		case root.Value == "steps":
			return Ref{Root: root.Value, Step: keys[0], Name: keys[len(keys)-1], Out: len(keys) == 3}, true
		default:
			return Ref{Root: root.Value, Name: keys[0]}, true
		}
	}
	return Ref{}, false
}

func (o *Outline) offset(n ast.Node) int { return o.off + o.a.offset(n) }

// Domain is what a name can stand for in one place. The zero Domain is any value.
type Domain struct {
	// Values lists all values, if there are few. The other fields then only explain.
	Values []string
	// Prefix starts every value but the empty one.
	Prefix string
	// Allows, if set, tells the possible values from the others.
	Allows func(value string) bool
	// Hint, if set, returns a remedy for a value that is not possible.
	Hint func(value string) string
}

func (d Domain) allows(value string) bool {
	if d.Values != nil {
		return slices.Contains(d.Values, value)
	}
	return (value == "" || strings.HasPrefix(value, d.Prefix)) && (d.Allows == nil || d.Allows(value))
}

// outcomes is a set of truth values.
type outcomes struct{ yes, no bool }

var either = outcomes{true, true}

func exactly(b bool) outcomes { return outcomes{b, !b} }

// candidate is a value of a name, or all the values of a domain that the expression does not mention.
type candidate struct {
	text  string // of other values, their prefix
	other bool
}

// maxCombinations bounds the evaluations of one call of Outcomes.
const maxCombinations = 256

// Outcomes reports whether a condition can be true and whether it can be false. Where it cannot tell, both are possible.
func (o *Outline) Outcomes(domain func(Ref) Domain) (canBeTrue, canBeFalse bool) {
	var names []Ref
	candidates, total := map[Ref][]candidate{}, 1
	for _, c := range o.order {
		if candidates[c.name] == nil {
			names, candidates[c.name] = append(names, c.name), o.candidates(c.name, domain(c.name))
			if total *= len(candidates[c.name]); total > maxCombinations {
				return true, true
			}
		}
	}
	values := make(map[Ref]candidate, len(names))
	for i := 0; i < total && (!canBeTrue || !canBeFalse); i++ {
		rest := i
		for _, name := range names {
			list := candidates[name]
			values[name], rest = list[rest%len(list)], rest/len(list)
		}
		result := o.evaluate(o.a.tree.Node, values)
		canBeTrue, canBeFalse = canBeTrue || result.yes, canBeFalse || result.no
	}
	return canBeTrue, canBeFalse
}

func (o *Outline) candidates(name Ref, d Domain) (list []candidate) {
	for _, value := range d.Values {
		list = append(list, candidate{text: value})
	}
	if list != nil {
		return list
	}
	list = []candidate{{text: d.Prefix, other: true}}
	if d.allows("") {
		list = append(list, candidate{})
	}
	for _, c := range o.order {
		for _, k := range c.constants {
			if value := (candidate{text: k.text}); c.name == name && !slices.Contains(list, value) && d.allows(k.text) {
				list = append(list, value)
			}
		}
	}
	return list
}

func (o *Outline) evaluate(n ast.Node, values map[Ref]candidate) outcomes {
	if c := o.comparisons[n]; c != nil {
		return c.evaluate(values[c.name])
	}
	switch x := n.(type) {
	case *ast.UnaryNode:
		if x.Operator == "!" || x.Operator == "not" {
			inner := o.evaluate(x.Node, values)
			return outcomes{inner.no, inner.yes}
		}
	case *ast.BinaryNode:
		left, right := o.evaluate(x.Left, values), o.evaluate(x.Right, values)
		switch x.Operator {
		case "&&", "and":
			return outcomes{left.yes && right.yes, left.no || right.no}
		case "||", "or":
			return outcomes{left.yes || right.yes, left.no && right.no}
		}
	}
	return either
}

func (c *comparison) evaluate(v candidate) outcomes {
	if c.op == "==" || c.op == "!=" {
		equal := !v.other && slices.ContainsFunc(c.constants, func(k constant) bool { return k.text == v.text })
		return exactly(equal == (c.op == "=="))
	}
	k := c.constants[0]
	if v.other {
		if c.op == "startsWith" && !strings.HasPrefix(k.text, v.text) && !strings.HasPrefix(v.text, k.text) {
			return exactly(false)
		}
		return either
	}
	switch c.op {
	case "startsWith":
		return exactly(strings.HasPrefix(v.text, k.text))
	case "endsWith":
		return exactly(strings.HasSuffix(v.text, k.text))
	case "contains":
		return exactly(strings.Contains(v.text, k.text))
	case "matches":
		if v.text == "" {
			return exactly(c.matchesEmpty)
		}
	case "<", "<=", ">", ">=":
		left, err := strconv.Atoi(v.text)
		right, _ := strconv.Atoi(k.text)
		if k.number && err == nil {
			return exactly(ordered(c.op, left-right))
		}
	}
	return either
}

// ordered applies an operator to the sign of a difference.
func ordered(op string, sign int) bool {
	return sign < 0 && op[0] == '<' || sign > 0 && op[0] == '>' || sign == 0 && len(op) == 2
}
