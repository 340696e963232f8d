package expr

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/expr-lang/expr/ast"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/workflow/expr/suggest"
)

// Doubts returns the parts of a valid expression that cannot work as they read, such as a
// comparison with a value that the name never has. They are warnings.
func (o *Outline) Doubts(domain func(Ref) Domain) []*Error {
	doubts := slices.Clone(o.doubts)
	for _, c := range o.order {
		d := domain(c.name)
		for _, k := range c.constants {
			if doubt := c.doubt(k, d); doubt != nil {
				doubt.Off = k.off
				doubts = append(doubts, doubt)
			}
		}
	}
	return doubts
}

func (c *comparison) doubt(k constant, d Domain) *Error {
	name, text := strings.TrimSuffix(c.name.String(), "."), strconv.Quote(k.text)
	if k.number {
		text = k.text
	}
	var problem string
	switch c.op {
	case "==", "!=":
		if !d.allows(k.text) {
			problem = "is never"
		}
	case "has":
		if !d.allows(k.text) {
			problem = "never has"
		}
	case "startsWith", "endsWith", "contains":
		if !c.canHold(k, d) {
			problem = "never " + strings.Replace(c.op, "With", " with", 1)
		}
	case "matches":
		if strings.HasPrefix(k.text, "/^") || strings.HasSuffix(k.text, "$/") {
			return &Error{Msg: name + " never matches " + text, Hint: "write the regular expression without the slashes around it"}
		}
	default:
		if !k.number && version.MatchString(k.text) && (d.Values == nil || slices.ContainsFunc(d.Values, func(v string) bool {
			return misordered(c.op, v, k.text)
		})) {
			return versionDoubt()
		}
	}
	if problem == "" {
		return nil
	}
	doubt := &Error{Msg: fmt.Sprintf("%s %s %s here", name, problem, text)}
	if d.Hint != nil {
		doubt.Hint = d.Hint(k.text)
	}
	if doubt.Hint == "" {
		doubt.Hint = suggest.Hint(k.text, slices.DeleteFunc(slices.Clone(d.Values), func(v string) bool { return v == "" }))
	}
	return doubt
}

// canHold reports whether some value of a domain can have k as a part.
func (c *comparison) canHold(k constant, d Domain) bool {
	switch {
	case d.Values != nil:
		return slices.ContainsFunc(d.Values, func(v string) bool { return c.evaluate(candidate{text: v}).yes })
	case c.op == "startsWith":
		return strings.HasPrefix(d.Prefix, k.text) || d.allows(k.text+"x")
	default:
		return d.allows(d.Prefix + "x" + k.text + "x")
	}
}

// doubtNil records a test for nil, and a ?? that could only apply to nil.
func (o *Outline) doubtNil(x *ast.BinaryNode) {
	subject, other := x.Left, x.Right
	if _, ok := subject.(*ast.NilNode); ok {
		subject, other = other, subject
	}
	r, ok := o.name(subject)
	if !ok {
		return
	}
	name := strings.TrimSuffix(r.String(), ".")
	_, isNil := other.(*ast.NilNode)
	fallback, isText := other.(*ast.StringNode)
	switch {
	case r.Root == RootVars && x.Operator == "??":
	case r.Root == RootVars && isNil:
		o.doubts = append(o.doubts, &Error{
			Off: o.offset(other), Hint: fmt.Sprintf(`write (%s ?? "") %s ""`, name, x.Operator),
			Msg: name + " is never nil: a missing variable is an error",
		})
	case isNil && (x.Operator == "==" || x.Operator == "!="):
		o.doubts = append(o.doubts, &Error{
			Off: o.offset(other), Hint: fmt.Sprintf(`write %s %s ""`, name, x.Operator),
			Msg: name + " is never nil: a missing value is the empty string",
		})
	case x.Operator == "??" && (!isText || fallback.Value != ""):
		o.doubts = append(o.doubts, &Error{
			Off: o.offset(x), Hint: fmt.Sprintf(`write %[1]s != "" ? %[1]s : DEFAULT`, name),
			Msg: "the default after ?? never applies: a missing " + name + " is the empty string, not nil",
		})
	}
}

var version = regexp.MustCompile(`^v?\d{1,9}(\.\d{1,9})*$`)

func versionDoubt() *Error {
	return &Error{
		Msg:  `versions and numbers in text are compared by character, so "3.9" is greater than "3.10"`,
		Hint: `list the versions with in, or compare numbers, as in int(split(VERSION, ".")[1]) >= 10`,
	}
}

// doubtConstantVersions records a comparison of two constants, as the values of a template leave it.
func (o *Outline) doubtConstantVersions(x *ast.BinaryNode) {
	left, leftOK := x.Left.(*ast.StringNode)
	right, rightOK := x.Right.(*ast.StringNode)
	if leftOK && rightOK && strings.ContainsAny(x.Operator, "<>") && misordered(x.Operator, left.Value, right.Value) {
		doubt := versionDoubt()
		doubt.Off = o.offset(right)
		o.doubts = append(o.doubts, doubt)
	}
}

// misordered reports whether comparing two versions as text gives another result than comparing their numbers.
func misordered(op, a, b string) bool {
	numbers := func(s string) (list []int) {
		for field := range strings.SplitSeq(strings.TrimPrefix(s, "v"), ".") {
			n, _ := strconv.Atoi(field) // version has matched
			list = append(list, n)
		}
		return list
	}
	return version.MatchString(a) && version.MatchString(b) &&
		ordered(op, strings.Compare(a, b)) != ordered(op, slices.Compare(numbers(a), numbers(b)))
}

// doubtPatterns records the mistakes in the arguments of hash().
func (o *Outline) doubtPatterns(arguments []ast.Node) {
	for _, argument := range arguments {
		if pattern, ok := argument.(*ast.StringNode); ok {
			if problem, hint := glob.Mistake(glob.Trees, strings.TrimPrefix(pattern.Value, "!")); problem != "" {
				o.doubts = append(o.doubts, &Error{Off: o.offset(pattern), Msg: pattern.Value + " " + problem, Hint: hint})
			}
		}
	}
}
