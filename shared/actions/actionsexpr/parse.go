package actionsexpr

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// GitHub's limits of one expression.
const (
	maxLength = 21_000
	maxDepth  = 50
)

var errTooDeep = fmt.Errorf("the expression is nested deeper than %d levels", maxDepth)

type kind int

const (
	kindLiteral kind = iota
	kindContext
	kindIndex
	kindFilter
	kindNot
	kindLogical
	kindCompare
	kindCall
)

// Expr is a parsed expression.
type Expr struct {
	kind  kind
	name  string // an operator, or a context or function in lower case
	value any    // of a literal
	args  []*Expr
	depth int // of the tree below it
}

var (
	keywords   = map[string]any{"null": nil, "true": true, "false": false, "NaN": math.NaN(), "Infinity": math.Inf(1)}
	identifier = regexp.MustCompile(`^[A-Za-z_][\w-]*$`)
	// precedence lists the binary operators, weakest first.
	precedence = [][]string{{"||"}, {"&&"}, {"==", "!="}, {"<=", ">=", "<", ">"}}
)

// Parse parses an expression without its ${{ }}. The empty expression is null.
func Parse(src string) (*Expr, error) {
	if len(src) > maxLength {
		return nil, fmt.Errorf("the expression has %d bytes, the limit is %d", len(src), maxLength)
	}
	p := parser{rest: strings.TrimSpace(src)}
	if p.rest == "" {
		return &Expr{}, nil
	}
	e := p.binary(0)
	if p.rest != "" {
		p.unexpected(p.rest)
	}
	if p.err != nil {
		return nil, p.err
	}
	return e, nil
}

// parser is a recursive descent parser. An error discards the remaining input, which ends all its loops.
type parser struct {
	rest    string // never starts with a space
	nesting int
	err     error
}

func (p *parser) fail(err error) *Expr {
	if p.err == nil {
		p.err = err
	}
	p.rest = ""
	return &Expr{}
}

func (p *parser) unexpected(text string) *Expr {
	switch {
	case text == "":
		return p.fail(errors.New("unexpected end of the expression"))
	case text[0] == '"':
		return p.fail(errors.New("unexpected double quote; write strings in single quotes"))
	}
	return p.fail(fmt.Errorf("unexpected %.20q", text))
}

func (p *parser) take(n int) string {
	text := p.rest[:n]
	p.rest = strings.TrimLeftFunc(p.rest[n:], unicode.IsSpace)
	return text
}

func (p *parser) accept(symbol string) bool {
	found := strings.HasPrefix(p.rest, symbol)
	if found {
		p.take(len(symbol))
	}
	return found
}

func (p *parser) expect(symbol string) {
	if !p.accept(symbol) {
		p.unexpected(p.rest)
	}
}

// word reads up to a space, an operator or one of the characters in more.
func (p *parser) word(more string) string {
	ends := "()[],!<>=&|" + more
	n := strings.IndexFunc(p.rest, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(ends, r) })
	if n < 0 {
		n = len(p.rest)
	}
	return p.take(n)
}

// attach adds operands to e.
func (p *parser) attach(e *Expr, args ...*Expr) *Expr {
	for _, arg := range args {
		e.args = append(e.args, arg)
		e.depth = max(e.depth, arg.depth+1)
	}
	if e.depth >= maxDepth {
		return p.fail(errTooDeep)
	}
	return e
}

func (p *parser) binary(level int) *Expr {
	if level == len(precedence) {
		return p.unary()
	}
	left := p.binary(level + 1)
	for {
		i := slices.IndexFunc(precedence[level], p.accept)
		if i < 0 {
			return left
		}
		operator := precedence[level][i]
		right := p.binary(level + 1)
		switch {
		case operator != "&&" && operator != "||":
			left = p.attach(&Expr{kind: kindCompare, name: operator}, left, right)
		case left.name == operator: // a chain counts as one level
			left = p.attach(left, right)
		default:
			left = p.attach(&Expr{kind: kindLogical, name: operator}, left, right)
		}
	}
}

func (p *parser) unary() *Expr {
	p.nesting++
	defer func() { p.nesting-- }()
	switch {
	case p.nesting > 4*maxDepth: // parentheses add no level to the tree
		return p.fail(errTooDeep)
	case p.accept("!"):
		return p.attach(&Expr{kind: kindNot}, p.unary())
	case p.accept("("):
		e := p.binary(0)
		p.expect(")")
		return p.indexes(e)
	case strings.HasPrefix(p.rest, "'"):
		return p.quoted()
	case p.rest != "" && strings.Contains("0123456789+-.", p.rest[:1]):
		text := p.word("")
		n := parseNumber(text)
		if math.IsNaN(n) {
			return p.unexpected(text)
		}
		return &Expr{value: n}
	}
	name := p.name()
	if v, ok := keywords[name]; ok {
		return &Expr{value: v}
	}
	if p.accept("(") {
		return p.indexes(p.call(name))
	}
	name = strings.ToLower(name)
	if name == "gitea" { // Gitea's name of the same context
		name = "github"
	}
	return p.indexes(&Expr{kind: kindContext, name: name})
}

func (p *parser) name() string {
	start := p.rest
	name := p.word(".")
	if !identifier.MatchString(name) {
		p.unexpected(start)
	}
	return name
}

func (p *parser) quoted() *Expr {
	for i := 1; i < len(p.rest); i++ {
		if strings.HasPrefix(p.rest[i:], "''") {
			i++
		} else if p.rest[i] == '\'' {
			return &Expr{value: strings.ReplaceAll(p.take(i + 1)[1:i], "''", "'")}
		}
	}
	return p.fail(errors.New("a string is not closed"))
}

func (p *parser) call(name string) *Expr {
	e := &Expr{kind: kindCall, name: strings.ToLower(name)}
	arity, known := arities[e.name]
	if !known {
		return p.fail(fmt.Errorf("unknown function %.100s", name))
	}
	if !p.accept(")") {
		p.attach(e, p.binary(0))
		for p.accept(",") {
			p.attach(e, p.binary(0))
		}
		p.expect(")")
	}
	count := len(e.args)
	lacksDefault := e.name == "case" && count%2 == 0
	if count < arity.least || count > arity.most || lacksDefault {
		return p.fail(fmt.Errorf("the function %s cannot take %d arguments", name, count))
	}
	return e
}

// indexes reads each .NAME, [INDEX] and filter that follows e.
func (p *parser) indexes(e *Expr) *Expr {
	for {
		bracket := p.accept("[")
		if !bracket && !p.accept(".") {
			return e
		}
		switch {
		case p.accept("*"):
			e = p.attach(&Expr{kind: kindFilter}, e)
		case bracket:
			e = p.attach(&Expr{kind: kindIndex}, e, p.binary(0))
		default:
			e = p.attach(&Expr{kind: kindIndex}, e, &Expr{value: p.name()})
		}
		if bracket {
			p.expect("]")
		}
	}
}

// Reference is a context, or one of its members, that an expression reads.
type Reference struct {
	// Context is in lower case.
	Context string
	// Member is in upper case. It is empty if the expression reads the entire context or computes the name.
	Member string
}

// References returns what the expression reads.
func (e *Expr) References() (all []Reference) {
	if e.kind == kindContext {
		return []Reference{{Context: e.name}}
	}
	for _, arg := range e.args {
		all = append(all, arg.References()...)
	}
	if e.kind == kindIndex && e.args[0].kind == kindContext {
		member, _ := e.args[1].value.(string)
		all[0].Member = strings.ToUpper(member)
	}
	return all
}

// Calls reports whether the expression calls one of the functions, which are named in lower case.
func (e *Expr) Calls(names ...string) bool {
	if e.kind == kindCall && slices.Contains(names, e.name) {
		return true
	}
	return slices.ContainsFunc(e.args, func(arg *Expr) bool { return arg.Calls(names...) })
}

// ChecksStatus reports whether a condition calls a status function, which replaces the implicit success().
func (e *Expr) ChecksStatus() bool { return e.Calls("success", "failure", "cancelled", "always") }
