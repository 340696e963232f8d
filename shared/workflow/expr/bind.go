package expr

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr/suggest"
)

// The roots whose values are known when the file is read. A Binder replaces them, so
// they never reach a run.
const (
	RootMatrix = "matrix"
	RootWith   = "with"
)

// unbound explains a reference to one of those roots that no Binder replaced.
var unbound = map[string]string{
	RootMatrix: "matrix is available only in the keys of a step that has a matrix",
	RootWith:   "with is available only in the step of a template",
}

// Value is text that may contain ${{ }}, and the type that it has in an expression. The
// text of a type other than string is canonical, a single ${{ }}, or empty for zero.
type Value struct {
	Text string
	Type ci.ParamType
}

// source returns the value as part of an expression.
func (v Value) source() string {
	parts, _ := split(v.Text) // the caller checks the value where it is written
	if v.Type == ci.ParamBoolean || v.Type == ci.ParamInteger || v.Type == ci.ParamNumber {
		switch {
		case len(parts) == 0:
			return "0"
		case parts[0].expr || strings.HasPrefix(v.Text, "-"):
			return "(" + parts[0].text + ")"
		default:
			return v.Text
		}
	}
	if !HasTemplate(v.Text) {
		return strconv.Quote(v.Text)
	}
	terms := make([]string, len(parts))
	for i, p := range parts {
		if terms[i] = strconv.Quote(p.text); p.expr {
			terms[i] = "string(" + p.text + ` ?? "")`
		}
	}
	return "(" + strings.Join(terms, " + ") + ")"
}

// Binder replaces references to matrix or with by their values. It is not safe for
// concurrent use.
type Binder struct {
	// Limit is the number of distinct expressions that the Binder evaluates.
	Limit  int
	folded map[string]*Value
}

// Bind replaces every root.NAME in src. In text, it also evaluates each ${{ }} that then
// names nothing. The result is a string unless src is a single ${{ }} of another type.
func (b *Binder) Bind(kind Kind, src, root string, values map[string]Value) (Value, *Error) {
	out := Value{Text: src, Type: ci.ParamString}
	if kind == Condition {
		inner, off := Unwrap(src)
		text, only, err := substitute(part{text: inner, off: off}, root, values)
		if only != nil {
			text = only.source()
		}
		if text != inner {
			out.Text = text
		}
		return out, err
	}
	parts, err := split(src)
	if err != nil {
		return out, nil // Env.Check reports it
	}
	var text strings.Builder
	for _, p := range parts {
		v := Value{Text: p.text, Type: ci.ParamString}
		if p.expr {
			if v, err = b.bindOne(p, root, values); err != nil {
				return out, err
			}
		}
		if len(parts) == 1 {
			return v, nil
		}
		if text.WriteString(v.Text); text.Len() > MaxStep {
			return out, &Error{Off: p.off, Msg: fmt.Sprintf("the text grows beyond %d KiB", MaxStep>>10)}
		}
	}
	out.Text = text.String()
	return out, nil
}

func (b *Binder) bindOne(p part, root string, values map[string]Value) (Value, *Error) {
	src, only, err := substitute(p, root, values)
	template := Value{Text: opening + src + closing, Type: ci.ParamString}
	switch {
	case only != nil:
		return *only, nil
	case err != nil || src == p.text:
		return template, err
	}
	v, known := b.folded[src]
	if !known {
		if len(b.folded) >= b.Limit {
			return template, &Error{Off: p.off, Msg: fmt.Sprintf("%s values produce more than %d different expressions", root, b.Limit)}
		}
		if b.folded == nil {
			b.folded = map[string]*Value{}
		}
		v = fold(src)
		b.folded[src] = v
	}
	if v == nil {
		return template, nil
	}
	return *v, nil
}

// fold returns the value of an expression that names nothing, else nil.
func fold(src string) *Value {
	if refs, errs := noEnv.checkOne(Text, src); len(refs)+len(errs) > 0 {
		return nil
	}
	result, err := Scope{}.eval(Text, src, &budget{limit: maxCondition})
	if err != nil {
		return nil
	}
	text, err := toText(result)
	if err != nil || HasTemplate(text) {
		return nil
	}
	switch result.(type) {
	case bool:
		return &Value{text, ci.ParamBoolean}
	case int:
		return &Value{text, ci.ParamInteger}
	default:
		return &Value{text, ci.ParamString}
	}
}

// substitute rewrites one expression. only is set if the expression is a single reference.
func substitute(p part, root string, values map[string]Value) (out string, only *Value, _ *Error) {
	var b strings.Builder
	src, last := p.text, 0
	for i := 0; i < len(src); {
		start := i
		if c := src[i]; c == '\'' || c == '"' || c == '`' {
			n := literalEnd(src[i:])
			if n < 0 {
				break
			}
			i += n
			continue
		}
		for i < len(src) && identByte(src[i]) {
			i++
		}
		if src[start:i] != root || start > 0 && src[start-1] == '.' {
			i = max(i, start+1)
			continue
		}
		name, n := field(src[i:], values)
		v, ok := values[name]
		if !ok {
			return src, nil, unknownValue(p.off+start, root, name, values)
		}
		if i += n; strings.TrimSpace(src) == src[start:i] {
			return src, &v, nil
		}
		b.WriteString(src[last:start] + v.source())
		if last = i; b.Len() > MaxSource {
			return src, nil, &Error{Off: p.off, Msg: fmt.Sprintf("with its %s values the expression is longer than %d KiB", root, MaxSource>>10)}
		}
	}
	return b.String() + src[last:], nil, nil
}

// field reads .NAME or ["NAME"] and returns the name and the bytes read. A name may
// contain dashes, so the longest known name wins over a subtraction.
func field(s string, values map[string]Value) (name string, n int) {
	if len(s) > 1 && s[0] == '[' && (s[1] == '"' || s[1] == '\'') {
		if end := literalEnd(s[1:]); end > 0 && strings.HasPrefix(s[1+end:], "]") {
			return s[2:end], end + 2
		}
	}
	if !strings.HasPrefix(s, ".") {
		return "", 0
	}
	for n = 1; n < min(len(s), maxField) && (identByte(s[n]) || s[n] == '-'); {
		n++
	}
	name = s[1:n]
	known := longest(name, func(name string) bool { _, ok := values[name]; return ok })
	// matrix.go-versoin is a misspelling, and matrix.count-1 a subtraction.
	if rest := name[len(known):]; known != "" && strings.Trim(rest, "-0123456789") == "" {
		name = known
	}
	return name, 1 + len(name)
}

const maxField = 128 // bytes; longer than any valid name

func unknownValue(off int, root, name string, values map[string]Value) *Error {
	names := slices.Sorted(maps.Keys(values))
	e := &Error{Off: off, Msg: root + " has no " + name, Hint: suggest.Hint(name, names)}
	if name == "" {
		e.Msg = root + " is a group of values"
	}
	if e.Hint == "" && len(names) > 0 {
		e.Hint = "it has " + strings.Join(names, ", ")
	}
	return e
}
