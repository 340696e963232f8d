package actionsexpr

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

const (
	// MaxValue is the most bytes of computed text that an expression holds at one time.
	MaxValue = 1 << 20
	// MaxWork bounds Scope.Work, which is about the number of bytes that were processed.
	MaxWork = 32 << 20
	// ParseCost is the work of parsing one byte.
	ParseCost = 16

	itemCost = 64
)

var errTooLarge = errors.New("the expression processes too much data")

var arities = map[string]struct{ least, most int }{
	"case": {3, 255}, "contains": {2, 2}, "startswith": {2, 2}, "endswith": {2, 2}, "format": {1, 255}, "join": {1, 2},
	"tojson": {1, 1}, "fromjson": {1, 1}, "hashfiles": {1, 255}, "success": {}, "failure": {}, "cancelled": {}, "always": {},
}

// Scope is what expressions see.
type Scope struct {
	// Contexts has the contexts by their names in lower case.
	Contexts map[string]any
	// Status has the results of the status functions. They are unavailable if it is nil.
	Status map[string]bool
	// HashFiles implements the function of that name, which is unavailable if it is nil.
	HashFiles func(patterns []string) (string, error)
	// Work is the budget that several evaluations share. If it is nil, each has its own.
	Work *int
}

// Charge adds to the scope's work, and fails once that exceeds MaxWork.
func (s *Scope) Charge(work int) error {
	if s.Work == nil {
		s.Work = new(int)
	}
	*s.Work += work
	if *s.Work > MaxWork {
		return errTooLarge
	}
	return nil
}

// parse also checks the contexts of branches that will not be evaluated, as GitHub does.
func (s *Scope) parse(src string) (*Expr, error) {
	if err := s.Charge(ParseCost * len(src)); err != nil {
		return nil, err
	}
	e, err := Parse(src)
	if err != nil {
		return nil, err
	}
	for _, ref := range e.References() {
		if _, ok := s.Contexts[ref.Context]; !ok {
			return nil, fmt.Errorf("the context %.100s is not available here", ref.Context)
		}
	}
	return e, nil
}

// Evaluate returns the value of an expression without its ${{ }}.
func (s Scope) Evaluate(src string) (any, error) {
	e, err := s.parse(src)
	if err != nil {
		return nil, err
	}
	return s.eval(e)
}

// Condition evaluates an expression as the key if does: without a status function, it also needs success().
func (s Scope) Condition(src string) (bool, error) {
	if src == "" {
		return s.Status["success"], nil
	}
	e, err := s.parse(src)
	if err != nil {
		return false, err
	}
	if !e.ChecksStatus() && !s.Status["success"] {
		return false, nil
	}
	v, err := s.eval(e)
	return err == nil && Truthy(v), err
}

func (s *Scope) eval(e *Expr) (any, error) {
	switch {
	case e.kind == kindLiteral:
		return e.value, nil
	case e.kind == kindContext:
		return s.Contexts[e.name], nil
	case e.kind == kindLogical:
		return s.logical(e)
	case e.name == "case":
		return s.choose(e.args)
	case e.name == "format":
		return s.format(e.args)
	}
	args, err := s.operands(e)
	if err != nil {
		return nil, err
	}
	switch e.kind {
	case kindNot:
		return !Truthy(args[0]), nil
	case kindCompare:
		return compare(args[0], e.name, args[1]), nil
	case kindFilter:
		return s.filter(args[0])
	case kindIndex:
		return s.index(args[0], args[1])
	default:
		return s.call(e.name, args)
	}
}

func (s *Scope) operands(e *Expr) (values []any, _ error) {
	computed := 0
	for _, arg := range e.args {
		v, err := s.eval(arg)
		if err != nil {
			return nil, err
		}
		text, _ := v.(string)
		if arg.kind == kindCall {
			computed += 2 * len(text) // GitHub counts UTF-16
		}
		if err := s.Charge(itemCost + len(text)); err != nil || computed > MaxValue {
			return nil, errTooLarge
		}
		values = append(values, v)
	}
	return values, nil
}

func (s *Scope) logical(e *Expr) (v any, err error) {
	for _, arg := range e.args {
		v, err = s.eval(arg)
		if err != nil || Truthy(v) == (e.name == "||") {
			break
		}
	}
	return v, err
}

// choose is the function case. It evaluates only the result that it returns.
func (s *Scope) choose(args []*Expr) (any, error) {
	for ; len(args) > 1; args = args[2:] {
		v, err := s.eval(args[0])
		if err != nil {
			return nil, err
		}
		holds, ok := v.(bool)
		if !ok {
			return nil, errors.New("each condition of case must be true or false")
		}
		if holds {
			return s.eval(args[1])
		}
	}
	return s.eval(args[0])
}

func (s *Scope) filter(v any) (any, error) {
	parents, ok := v.(filtered)
	if !ok {
		parents = filtered{v}
	}
	result := filtered(newList())
	for _, parent := range parents {
		_, values := members(parent)
		result = append(result, values...)
	}
	return result, s.Charge(itemCost * len(result))
}

func (s *Scope) index(v, key any) (any, error) {
	parents, isFiltered := v.(filtered)
	if !isFiltered {
		parents = filtered{v}
	}
	result := filtered(newList())
	for _, parent := range parents {
		item, found, work := member(parent, key)
		err := s.Charge(work + len(Text(key)))
		if err != nil || !isFiltered {
			return item, err
		}
		if found {
			result = append(result, item)
		}
	}
	return result, nil
}

func member(parent, key any) (item any, found bool, work int) {
	if IsCollection(key) {
		return nil, false, itemCost
	}
	switch parent := parent.(type) {
	case []any:
		i := Number(key)
		found = i >= 0 && i < float64(len(parent))
		if found {
			item = parent[int(i)]
		}
	case *Object:
		item, found = parent.Get(Text(key))
	case map[string]any:
		item, found = parent[Text(key)]
		if found {
			break
		}
		wanted := upper(Text(key))
		keys, values := members(parent)
		for i, name := range keys {
			work += itemCost + len(name)
			if upper(name) == wanted {
				item, found = values[i], true
			}
		}
	}
	return item, found, itemCost + work
}

func (s *Scope) call(name string, args []any) (any, error) {
	switch name {
	case "contains":
		if list, ok := asList(args[0]); ok {
			return s.hasItem(list, args[1])
		}
		return matchText(strings.Contains, args), nil
	case "startswith":
		return matchText(strings.HasPrefix, args), nil
	case "endswith":
		return matchText(strings.HasSuffix, args), nil
	case "join":
		return s.join(args)
	case "tojson":
		if err := s.Charge(8 * Size(args[0])); err != nil {
			return nil, err
		}
		return s.result(ToJSON(args[0]))
	case "fromjson":
		text := strings.TrimSpace(Text(args[0]))
		if text == "" {
			return nil, errors.New("the argument of fromJSON is empty; a job or step that it comes from may have been skipped or not set the output")
		}
		if err := s.Charge(8 * len(text)); err != nil {
			return nil, err
		}
		return FromJSON(text)
	case "hashfiles":
		if s.HashFiles == nil {
			break
		}
		patterns := make([]string, len(args))
		for i, arg := range args {
			patterns[i] = Text(arg)
		}
		return s.HashFiles(patterns)
	default:
		if s.Status != nil {
			return s.Status[name], nil
		}
	}
	return nil, fmt.Errorf("the function %s is not available here", name)
}

// result accounts for a computed text.
func (s *Scope) result(text string) (any, error) {
	if len(text) > MaxValue {
		return nil, errTooLarge
	}
	return text, s.Charge(len(text))
}

func matchText(match func(text, part string) bool, args []any) bool {
	return !IsCollection(args[0]) && !IsCollection(args[1]) && match(upper(Text(args[0])), upper(Text(args[1])))
}

func (s *Scope) hasItem(list []any, wanted any) (bool, error) {
	for _, item := range list {
		if err := s.Charge(itemCost + len(Text(item)) + len(Text(wanted))); err != nil {
			return false, err
		}
		if compare(item, "==", wanted) {
			return true, nil
		}
	}
	return false, nil
}

func (s *Scope) join(args []any) (any, error) {
	if !IsCollection(args[0]) {
		return Text(args[0]), nil
	}
	separator := ","
	if len(args) > 1 && !IsCollection(args[1]) {
		separator = Text(args[1])
	}
	list, _ := asList(args[0])
	if err := s.Charge(itemCost * len(list)); err != nil {
		return nil, err
	}
	var out strings.Builder
	for i := 0; i < len(list) && out.Len() <= MaxValue; i++ {
		if i > 0 {
			out.WriteString(separator)
		}
		out.WriteString(Text(list[i]))
	}
	return s.result(out.String())
}

// format evaluates only the arguments that its first one names, as GitHub's runner does.
func (s *Scope) format(args []*Expr) (any, error) {
	first, err := s.eval(args[0])
	if err != nil {
		return nil, err
	}
	rest := Text(first)
	if err := s.Charge(len(rest)); err != nil {
		return nil, err
	}
	var out strings.Builder
	texts := map[uint64]string{}
	for out.Len() <= MaxValue {
		at := strings.IndexAny(rest, "{}")
		if at < 0 {
			out.WriteString(rest)
			break
		}
		out.WriteString(rest[:at])
		brace := rest[at : at+1]
		rest = rest[at+1:]
		if strings.HasPrefix(rest, brace) {
			out.WriteString(brace)
			rest = rest[1:]
			continue
		}
		digits, after, closed := strings.Cut(rest, "}")
		n, err := strconv.ParseUint(digits, 10, 8)
		if brace != "{" || !closed || err != nil {
			return nil, errors.New("the first argument of format is invalid; write {{ or }} for a brace")
		}
		if int(n)+1 >= len(args) {
			return nil, fmt.Errorf("format has no argument for {%d}", n)
		}
		if _, known := texts[n]; !known {
			v, err := s.eval(args[n+1])
			if err != nil {
				return nil, err
			}
			texts[n] = Text(v)
		}
		out.WriteString(texts[n])
		rest = after
	}
	return s.result(out.String())
}
