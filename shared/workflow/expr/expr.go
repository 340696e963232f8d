// Package expr evaluates the expressions of workflow files: the conditions of
// `if` and the ${{ }} templates of everything but scripts.
//
// It is pure and bounded. An expression is short, cannot loop, cannot bind
// variables and cannot call anything but the functions listed in funcs.go, so
// its cost is bounded by its own length and that of the values it names. It is
// checked against a typed environment: a name that does not exist, at any
// depth, is an error when the file is read, not an empty string when a deploy
// runs.
package expr

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/expr-lang/expr/vm"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Limits of one expression and of what is rendered, in bytes.
const (
	MaxSource = 4096
	MaxNodes  = 500
	MaxResult = 128 << 10 // what Linux lets one environment variable hold
	MaxStep   = 1 << 20   // of all values of a step together; Linux takes about twice that
)

// Limits of the work that expressions are, in bytes that they look at and make: the
// coordinator that leads does it, for all tenants. What is named twice counts twice, and
// everything once more for each function.
const (
	maxCondition = 128 << 10
	maxWork      = 2 * MaxStep // all that is rendered for one step
	maxPlace     = 8 << 10     // of that, what says where it runs: each new leader asks it of all steps that wait
	// maxInstructions are those of all patterns, whatever the limit: they take longest.
	maxInstructions = maxCondition / instructionCost
)

// budget is what is left of such a limit.
type budget struct{ limit, spent, instructions int }

func (b *budget) spend(bytes, instructions int) error {
	b.spent += bytes + instructions*instructionCost
	if b.instructions += instructions; b.spent > b.limit || b.instructions > maxInstructions {
		return fmt.Errorf("the expression would process more than the limit of %d KiB of text", b.limit>>10)
	}
	return nil
}

// Kind says where an expression stands; it decides what it may name and what
// it must result in.
type Kind int

// The kinds: the condition of a step, a ${{ }} in text, and a ${{ }} in a cache
// key, where hash() may be called.
const (
	Condition Kind = iota
	Text
	CacheKey
)

// Error is a problem in an expression. Off is the byte offset within the
// source given to Check.
type Error struct {
	Off       int
	Msg, Hint string
}

// Error returns the message and the hint.
func (e *Error) Error() string {
	if e.Hint == "" {
		return e.Msg
	}
	return e.Msg + " (" + e.Hint + ")"
}

// Eval evaluates the condition src. An empty condition is true. Errors are of
// kind ci.Invalid.
func Eval(src string, s Scope) (bool, error) {
	if strings.TrimSpace(src) == "" {
		return true, nil
	}
	v, err := s.eval(Condition, src, &budget{limit: maxCondition})
	if err != nil {
		return false, ci.Errorf(ci.Invalid, "cannot evaluate if: %s: %w", src, err)
	}
	b, ok := v.(bool)
	if !ok {
		return false, ci.Errorf(ci.Invalid, "cannot evaluate if: %s: it is %s, not true or false", src, typeName(reflect.TypeOf(v)))
	}
	return b, nil
}

// Interpolate replaces every ${{ }} of src. Errors are of kind ci.Invalid.
func Interpolate(src string, s Scope) (string, error) {
	return s.interpolate(Text, src, &budget{limit: maxWork})
}

func (s Scope) interpolate(kind Kind, src string, b *budget) (string, error) {
	if !HasTemplate(src) {
		return src, nil
	}
	parts, terr := split(src)
	if terr != nil {
		return "", ci.Errorf(ci.Invalid, "cannot render %q: %w", src, terr)
	}
	var out strings.Builder
	for _, p := range parts {
		if !p.expr {
			out.WriteString(p.text)
			continue
		}
		v, err := s.eval(kind, p.text, b)
		text := ""
		if err == nil {
			text, err = toText(v)
		}
		if err != nil {
			return "", ci.Errorf(ci.Invalid, "cannot render ${{%s}}: %w", p.text, err)
		}
		out.WriteString(text)
		if out.Len() > MaxResult {
			return "", ci.Errorf(ci.Invalid, "cannot render ${{%s}}: the text grows beyond %d KiB", p.text, MaxResult>>10)
		}
	}
	return out.String(), nil
}

func (s Scope) eval(kind Kind, src string, b *budget) (out any, err error) {
	// The library promises no panics, but a panic here would take the
	// coordinator down on every member at once.
	defer func() {
		if r := recover(); r != nil {
			out, err = nil, fmt.Errorf("internal error: %v", r)
		}
	}()
	if s.env == nil {
		s.env, s.run = noEnv, &ci.Run{}
	}
	c, err := s.env.compiled(kind, src)
	if err != nil {
		return nil, err
	}
	values, size, err := s.values(c.refs)
	if err == nil {
		err = b.spend(size*(1+c.calls), c.patterns)
	}
	if err != nil {
		return nil, err
	}
	machine := vm.VM{MemoryBudget: 100_000}
	out, err = machine.Run(c.program, values)
	if err != nil {
		return nil, fmt.Errorf("%s", libraryMessage(err))
	}
	return out, nil
}

// toText turns a result into what stands in a rendered value.
func toText(v any) (string, error) {
	switch v := v.(type) {
	case nil:
		return "", nil
	case string:
		// A slice may end within a character, and no message could carry that.
		return strings.ToValidUTF8(v, ""), nil
	case bool:
		return strconv.FormatBool(v), nil
	case int:
		return strconv.Itoa(v), nil
	case float64:
		return FormatNumber(v), nil
	default:
		return "", fmt.Errorf("%s cannot be used in text", typeName(reflect.TypeOf(v)))
	}
}

// FormatNumber is the canonical text of a number: the shortest that reads back
// the same, without an exponent where that stays readable.
func FormatNumber(v float64) string {
	if v > -1e15 && v < 1e15 {
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	return strconv.FormatFloat(v, 'g', -1, 64)
}

func typeName(t reflect.Type) string {
	if t == nil {
		return "nothing"
	}
	switch t.Kind() {
	case reflect.Bool:
		return "true or false"
	case reflect.String:
		return "text"
	case reflect.Int, reflect.Int64:
		return "an integer"
	case reflect.Float64, reflect.Float32:
		return "a number"
	case reflect.Slice, reflect.Array:
		return "a list"
	case reflect.Map, reflect.Struct:
		return "a group of values"
	default:
		return t.String()
	}
}
