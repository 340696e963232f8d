package expr

import (
	"cmp"
	"slices"
	"sort"
	"strings"

	"github.com/expr-lang/expr/ast"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/workflow/expr/suggest"
)

// operators that may stand between two values. The range operator is not
// among them: it makes long lists of short sources.
var operators = map[string]bool{
	"==": true, "!=": true, "<": true, "<=": true, ">": true, ">=": true,
	"and": true, "&&": true, "or": true, "||": true, "??": true, "in": true,
	"+": true, "-": true, "*": true, "/": true, "%": true, "**": true, "^": true,
	"contains": true, "startsWith": true, "endsWith": true, "matches": true,
}

// walk checks the tree below n against our rules, collects what it names, and
// puts our own function in the place of `matches`.
func (a *analysis) walk(n *ast.Node) {
	switch x := (*n).(type) {
	case *ast.NilNode, *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode, *ast.StringNode:
	case *ast.IdentifierNode:
		a.bareRoot(x)
	case *ast.UnaryNode:
		a.walk(&x.Node)
	case *ast.BinaryNode:
		a.binary(n, x)
	case *ast.ChainNode:
		a.walk(&x.Node)
	case *ast.MemberNode:
		a.member(x)
	case *ast.SliceNode:
		a.walk(&x.Node)
		for _, part := range []*ast.Node{&x.From, &x.To} {
			if *part != nil {
				a.walk(part)
			}
		}
	case *ast.CallNode:
		a.call(x)
	case *ast.BuiltinNode:
		if !allowed[x.Name] {
			a.unknownFunction(x, x.Name)
			return
		}
		a.calls++
		a.walkAll(x.Arguments)
	case *ast.ConditionalNode:
		a.walk(&x.Cond)
		a.walk(&x.Exp1)
		a.walk(&x.Exp2)
	case *ast.ArrayNode:
		a.walkAll(x.Nodes)
	case *ast.MapNode:
		a.walkAll(x.Pairs)
	case *ast.PairNode:
		a.walk(&x.Key)
		a.walk(&x.Value)
	case *ast.VariableDeclaratorNode:
		a.fail(x, "", "let is not part of the expression language")
	case *ast.SequenceNode:
		a.fail(x, "", "an expression is one value: no ;")
	default:
		a.fail(*n, "", "loops and predicates are not part of the expression language")
	}
}

func (a *analysis) walkAll(nodes []ast.Node) {
	for i := range nodes {
		a.walk(&nodes[i])
	}
}

func (a *analysis) binary(n *ast.Node, x *ast.BinaryNode) {
	if !operators[x.Operator] {
		a.fail(x, "", "the operator %s is not part of the expression language", x.Operator)
		return
	}
	if x.Operator == "+" {
		a.calls++
	}
	a.walk(&x.Left)
	if x.Operator == "??" {
		a.markOptional(x.Left)
	}
	if x.Operator != "matches" {
		a.walk(&x.Right)
		return
	}
	pattern, ok := x.Right.(*ast.StringNode)
	if !ok {
		a.fail(x.Right, "", "matches takes a literal pattern")
		return
	}
	instructions, err := weigh(pattern.Value)
	if err != nil {
		a.fail(x.Right, "", "%s", err)
		return
	}
	a.patterns += instructions
	callee := &ast.IdentifierNode{Value: matchFunc}
	callee.SetLocation(x.Location())
	ast.Patch(n, &ast.CallNode{Callee: callee, Arguments: []ast.Node{x.Left, x.Right}})
}

func (a *analysis) call(x *ast.CallNode) {
	callee, ok := x.Callee.(*ast.IdentifierNode)
	if !ok {
		a.fail(x, "", "values have no methods")
		return
	}
	switch {
	case callee.Value == "hash" && a.kind != CacheKey:
		a.fail(callee, "only the agent has the files", "hash() can only be used in the key of a cache")
	case callee.Value == "hash":
		for _, arg := range x.Arguments {
			pattern, ok := arg.(*ast.StringNode)
			switch {
			case !ok:
				a.fail(arg, "", "hash takes literal file patterns")
			case strings.HasPrefix(pattern.Value, "/") || slices.Contains(strings.Split(pattern.Value, "/"), ".."):
				a.fail(arg, "", "hash takes file patterns below the workspace")
			case !glob.Valid(pattern.Value):
				a.fail(arg, "", "%q is not a file pattern", pattern.Value)
			}
		}
	case callee.Value != "replace":
		a.unknownFunction(callee, callee.Value)
	default:
		a.calls++
		a.walkAll(x.Arguments)
	}
}

func (a *analysis) unknownFunction(n ast.Node, name string) {
	a.fail(n, cmp.Or(foreignFunctions[name], suggest.Hint(name, functionNames())), "no function %s", name)
}

// foreignFunctions has hints for the functions of GitHub Actions.
var foreignFunctions = map[string]string{
	"hashFiles": "did you mean hash?",
	"format":    "join strings with +",
	"always":    "move the step to finally",
	"success":   "a step runs only if the steps that it needs have passed",
	"failure":   `move the step to finally and use run.state in ["failed", "timed_out", "expired"]`,
	"cancelled": `move the step to finally and use run.state == "canceled"`, //nolint:misspell // GitHub's spelling
}

func (a *analysis) bareRoot(x *ast.IdentifierNode) {
	if a.checkRoot(x) {
		a.fail(x, "name one, as in "+x.Value+"."+a.example(x.Value), "%s is a group of values", x.Value)
	}
}

// checkRoot reports whether x is a root that exists, and complains if not.
func (a *analysis) checkRoot(x *ast.IdentifierNode) bool {
	switch {
	case x.Value == RootHost && a.kind != CacheKey:
		hint := "a step has no host until it is placed"
		if a.env.params[RootHost] != "" {
			hint = "did you mean params.host?"
		}
		a.fail(x, hint, "host.platform can only be used in the key of a cache")
	case x.Value == "params" || x.Value == "steps" || x.Value == RootVars || fixed[x.Value] != nil:
		return true
	case unbound[x.Value] != "":
		a.fail(x, "", "%s", unbound[x.Value])
	case x.Value == "secrets":
		a.fail(x, "give the step secrets: [NAME] or secrets: { VARIABLE: NAME }", "an expression cannot read secrets")
	case x.Value == "github":
		a.fail(x, "use run.actor, run.repo, run.fork, run.event, run.sha or ref.name", "nothing is called github")
	case later[x.Value]:
		a.fail(x, "", "%s is not available yet", x.Value)
	default:
		hint := suggest.Hint(x.Value, rootNames())
		if _, ok := a.env.params[x.Value]; ok {
			hint = "did you mean params." + x.Value + "?"
		}
		a.fail(x, hint, "unknown name %s", x.Value)
	}
	return false
}

// example is a field to show of a root, "..." when it has none.
func (a *analysis) example(root string) string {
	names := a.fieldNames(root)
	if len(names) == 0 {
		return "..."
	}
	return names[0]
}

func (a *analysis) fieldNames(root string) []string {
	var names []string
	switch root {
	case "params":
		for n := range a.env.params {
			names = append(names, n)
		}
	case "steps":
		for n := range a.env.steps {
			names = append(names, n)
		}
	default:
		for n := range fixed[root] {
			names = append(names, n)
		}
	}
	sort.Strings(names)
	return names
}

// member checks a chain such as steps["a"].outputs.b against the environment.
func (a *analysis) member(x *ast.MemberNode) {
	root, chain := flatten(x)
	if root == nil {
		a.walk(&x.Node)
		a.walk(&x.Property)
		return
	}
	if !a.checkRoot(root) {
		return
	}
	keys := make([]string, len(chain))
	for i, m := range chain {
		s, ok := m.Property.(*ast.StringNode)
		if !ok {
			if i < leafDepth(root.Value, keys) {
				a.fail(m.Property, `as in `+root.Value+`["name"]`, "a member of %s must be selected by a literal name", root.Value)
				return
			}
			a.walk(&chain[i].Property)
			keys = keys[:i]
			break
		}
		keys[i] = s.Value
	}
	a.resolve(root, chain, keys)
}

// flatten returns the root and the member accesses of a chain, outermost last;
// root is nil when the chain starts from something else than a name.
func flatten(x *ast.MemberNode) (*ast.IdentifierNode, []*ast.MemberNode) {
	var chain []*ast.MemberNode
	var n ast.Node = x
	for {
		switch y := n.(type) {
		case *ast.MemberNode:
			chain = append([]*ast.MemberNode{y}, chain...)
			n = y.Node
		case *ast.ChainNode:
			n = y.Node
		case *ast.IdentifierNode:
			return y, chain
		default:
			return nil, nil
		}
	}
}

// leafDepth is how many names lead from a root to a value.
func leafDepth(root string, keys []string) int {
	switch {
	case root != "steps":
		return 1
	case len(keys) > 1 && keys[1] == "state":
		return 2
	default:
		return 3
	}
}

func (a *analysis) resolve(root *ast.IdentifierNode, chain []*ast.MemberNode, keys []string) {
	at := func(i int) ast.Node { return chain[i].Property }
	r := Ref{Root: root.Value, Off: a.offset(root)}
	if r.Root == RootVars {
		r.Name = keys[0]
		a.variable(at(0), r)
		return
	}
	if root.Value != "steps" {
		r.Name = keys[0]
		known := fixed[r.Root][r.Name] != nil
		if r.Root == "params" {
			_, known = a.env.params[r.Name]
		}
		if !known {
			a.unknownField(at(0), r.Root, r.Name)
			return
		}
		a.refs = append(a.refs, r)
		return
	}
	r.Step = keys[0]
	outputs, ok := a.env.steps[r.Step]
	if member := a.env.groups[r.Step]; !ok && member != "" {
		a.fail(root, "name one of them, such as "+member, "%s expands to several steps", r.Step)
		return
	}
	if !ok {
		a.fail(root, suggest.Hint(r.Step, a.fieldNames("steps")), "no step has the id %s", r.Step)
		return
	}
	switch {
	case len(keys) >= 2 && keys[1] == "state":
		r.Name = "state"
	case len(keys) >= 3 && keys[1] == "outputs":
		r.Name, r.Out = keys[2], true
		if _, ok := outputs[r.Name]; !ok {
			var names []string
			for n := range outputs {
				names = append(names, n)
			}
			hint := suggest.Hint(r.Name, names)
			if len(names) == 0 {
				hint = "name it in its outputs:"
			}
			a.fail(at(2), hint, "step %s has no output %s", r.Step, r.Name)
			return
		}
	case len(keys) == 2 && keys[1] == "outputs":
		a.fail(root, "name one", "steps.%s.outputs is a group of values", r.Step)
		return
	case len(keys) == 1:
		a.fail(root, "name its state or one of its outputs", "steps.%s is a group of values", r.Step)
		return
	default:
		a.fail(at(1), "it has state and outputs", "a step has no %s", keys[1])
		return
	}
	a.refs = append(a.refs, r)
}

func (a *analysis) unknownField(n ast.Node, root, name string) {
	names := a.fieldNames(root)
	hint := suggest.Hint(name, names)
	switch {
	case root == "params" && len(names) == 0:
		a.fail(n, "declare it in params:", "the workflow has no parameters")
	case root == "params":
		a.fail(n, hint, "no parameter is called %s", name)
	default:
		if hint == "" {
			hint = "it has " + strings.Join(names, ", ")
		}
		a.fail(n, hint, "%s has no %s", root, name)
	}
}
