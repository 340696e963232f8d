package expr

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/builtin"
	"github.com/expr-lang/expr/checker"
	"github.com/expr-lang/expr/compiler"
	"github.com/expr-lang/expr/conf"
	"github.com/expr-lang/expr/parser"
	"github.com/expr-lang/expr/vm"

	"github.com/slipway-ci/slipway/shared/workflow/expr/suggest"
)

// DenyFacts is what the deny expression of a policy can read.
type DenyFacts struct {
	Tenant      string      `expr:"tenant"`
	Service     string      `expr:"service"`
	Environment string      `expr:"environment"`
	Tier        string      `expr:"tier"`
	Requester   string      `expr:"requester"`
	Automatic   bool        `expr:"automatic"`
	Rollback    bool        `expr:"rollback"`
	Release     DenyRelease `expr:"release"`
	Now         DenyTime    `expr:"now"`
}

// DenyRelease is `release` in a deny expression.
type DenyRelease struct {
	ID        string       `expr:"id"`
	Image     string       `expr:"image"`
	SHA       string       `expr:"sha"`
	Ref       string       `expr:"ref"`
	Protected bool         `expr:"protected"`
	Authors   []string     `expr:"authors"`
	Commits   []DenyCommit `expr:"commits"`
	Files     []string     `expr:"files"`
}

// DenyCommit is an element of `release.commits`.
type DenyCommit struct {
	SHA     string `expr:"sha"`
	Author  string `expr:"author"`
	Message string `expr:"message"`
}

// DenyTime is `now` in a deny expression.
type DenyTime struct {
	Hour    int    `expr:"hour"`
	Weekday string `expr:"weekday"`
	Day     int    `expr:"day"`
	Month   int    `expr:"month"`
	Date    string `expr:"date"`
}

// maxDenyWork bounds all evaluations of one Deny together, in nodes times bytes of input.
const maxDenyWork = 64 << 20

// denyLoops are the functions that take a predicate. They cannot be nested, so the
// cost of an expression is linear in its input.
var denyLoops = []string{"any", "all", "none", "count"}

var denyFunctions = func() conf.FunctionsTable {
	t := conf.FunctionsTable{}
	for _, f := range builtin.Builtins {
		if slices.Contains(denyLoops, f.Name) || slices.Contains(strings.Fields("len lower upper trim hasPrefix hasSuffix"), f.Name) {
			t[f.Name] = f
		}
	}
	return t
}()

// Deny is a compiled deny expression. It is not safe for concurrent use.
type Deny struct {
	// ReadsTime is set if it names `now`, and ReadsChanges if it names the release's commits or files.
	ReadsTime, ReadsChanges bool

	program      *vm.Program
	weight, work int
}

// CompileDeny checks and compiles a deny expression.
func CompileDeny(src string) (d *Deny, problem *Error) {
	defer func() {
		if r := recover(); r != nil {
			d, problem = nil, &Error{Msg: fmt.Sprintf("cannot read the expression: %v", r)}
		}
	}()
	if len(src) > MaxSource || !utf8.ValidString(src) {
		return nil, &Error{Msg: fmt.Sprintf("the expression must be UTF-8 of at most %d KiB", MaxSource>>10)}
	}
	c := &denyChecker{deny: &Deny{}}
	c.rw.src = src
	c.conf = &conf.Config{ShortCircuit: true, MaxNodes: MaxNodes, Builtins: denyFunctions}
	c.conf.WithEnv(DenyFacts{})
	c.conf.Strict, c.conf.Expect = true, reflect.Bool
	tree, err := parser.ParseWithConfig(src, c.conf)
	if err == nil {
		if ast.Walk(&tree.Node, c); len(c.errs) > 0 {
			return nil, c.errs[0]
		}
		_, err = checker.Check(tree, c.conf)
	}
	if err == nil {
		c.deny.program, err = compiler.Compile(tree, c.conf)
	}
	if err != nil {
		c.library(err)
		return nil, c.errs[0]
	}
	return c.deny, nil
}

// denyChecker refuses the parts of the language whose cost has no bound.
type denyChecker struct {
	analysis
	deny *Deny
}

// Visit checks one node.
func (c *denyChecker) Visit(node *ast.Node) {
	c.deny.weight++
	switch n := (*node).(type) {
	case *ast.IdentifierNode:
		c.deny.ReadsTime = c.deny.ReadsTime || n.Value == "now"
	case *ast.MemberNode:
		c.member(n)
	case *ast.CallNode:
		c.fail(n, "the functions are any, all, none, count, len, lower, upper, trim, hasPrefix and hasSuffix", "unknown function %s", n.Callee)
	case *ast.BuiltinNode:
		if denyFunctions[n.Name] == nil {
			c.fail(n, "", "%s is not available in a policy", n.Name)
		}
	case *ast.PredicateNode:
		if ast.Find(n.Node, readsList) != nil {
			c.fail(n.Node, "combine separate calls with && or ||", "a predicate cannot contain a loop or one of the release's lists")
		}
	case *ast.BinaryNode:
		c.binary(n)
	case *ast.NilNode, *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode, *ast.StringNode, *ast.UnaryNode, *ast.PointerNode,
		*ast.ConditionalNode, *ast.ArrayNode:
	default:
		c.fail(n, "", "this syntax is not available in a policy")
	}
}

func (c *denyChecker) member(n *ast.MemberNode) {
	name, ok := n.Property.(*ast.StringNode)
	if !ok {
		c.fail(n, "use any, all or none on a list", "an index is not available in a policy")
		return
	}
	c.deny.ReadsChanges = c.deny.ReadsChanges || name.Value == "commits" || name.Value == "files"
	root, ok := n.Node.(*ast.IdentifierNode)
	if !ok {
		return
	}
	var known []string
	switch root.Value {
	case "release":
		known = exprNames[DenyRelease]()
	case "now":
		known = exprNames[DenyTime]()
	default:
		c.fail(root, suggest.Hint(root.Value, []string{"release", "now"}), "%s has no field %s", root.Value, name.Value)
		return
	}
	if !slices.Contains(known, name.Value) {
		c.fail(name, suggest.Hint(name.Value, known), "%s has no field %s", root.Value, name.Value)
	}
}

func (c *denyChecker) binary(n *ast.BinaryNode) {
	switch n.Operator {
	case "..":
		c.fail(n, "compare with >= and <=", "a range is not available in a policy")
	case "matches":
		pattern, ok := n.Right.(*ast.StringNode)
		if !ok {
			c.fail(n.Right, "", "the pattern of matches must be a quoted string")
			return
		}
		instructions, err := weigh(pattern.Value)
		if err != nil {
			c.fail(n.Right, "", "%v", err)
		}
		c.deny.weight += instructions
	}
}

func readsList(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.PredicateNode:
		return true
	case *ast.MemberNode:
		name, ok := n.Property.(*ast.StringNode)
		return ok && (name.Value == "commits" || name.Value == "files")
	}
	return false
}

func exprNames[T any]() (names []string) {
	t := reflect.TypeFor[T]()
	for i := range t.NumField() {
		names = append(names, t.Field(i).Tag.Get("expr"))
	}
	return names
}

// Eval evaluates the expression. It fails once all calls together exceed the work limit.
func (d *Deny) Eval(f DenyFacts) (denied bool, err error) {
	size := 64
	if d.ReadsChanges {
		for _, file := range f.Release.Files {
			size += len(file) + 16
		}
		for _, c := range f.Release.Commits {
			size += len(c.Message) + 64
		}
	}
	if d.work += size * d.weight; d.work > maxDenyWork {
		return false, errors.New("the expression is too complex for a release with this many changes")
	}
	machine := vm.VM{MemoryBudget: 1_000_000}
	out, err := machine.Run(d.program, f)
	if err != nil {
		return false, errors.New(libraryMessage(err))
	}
	denied, ok := out.(bool)
	if !ok {
		return false, fmt.Errorf("the result is %s, not true or false", typeName(reflect.TypeOf(out)))
	}
	return denied, nil
}
