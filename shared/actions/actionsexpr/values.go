// Package actionsexpr parses and evaluates the ${{ }} expressions of GitHub Actions. The coordinator
// and the runner share it, so an expression has the same value in a job's keys and in its steps.
//
// A value is nil, a bool, a float64, a string, a []any or an *Object. A context may also hold an int
// or a map[string]any, whose keys count as sorted. Data is never evaluated, and all work is bounded.
package actionsexpr

import (
	"maps"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// Object is a mapping that keeps the order of its keys. The zero value is empty, and ignores the case of keys.
type Object struct {
	// CaseSensitive is for the env context. Set it before the first key.
	CaseSensitive bool

	keys   []string
	values []any
	index  map[string]int
}

func (o *Object) indexKey(key string) string {
	if o.CaseSensitive {
		return key
	}
	return upper(key)
}

// Set adds a member, or replaces its value in place.
func (o *Object) Set(key string, value any) {
	indexKey := o.indexKey(key)
	if i, ok := o.index[indexKey]; ok {
		o.values[i] = value
		return
	}
	if o.index == nil {
		o.index = map[string]int{}
	}
	o.index[indexKey] = len(o.keys)
	o.keys = append(o.keys, key)
	o.values = append(o.values, value)
}

// Get returns a member, and whether it exists.
func (o *Object) Get(key string) (any, bool) {
	i, ok := o.index[o.indexKey(key)]
	if !ok {
		return nil, false
	}
	return o.values[i], true
}

// All iterates over the members in order.
func (o *Object) All(yield func(string, any) bool) {
	for i, key := range o.keys {
		if !yield(key, o.values[i]) {
			return
		}
	}
}

// filtered is the result of the filter *. An index applies to each of its items.
type filtered []any

// newList returns an empty list with an address of its own, because a list equals only itself.
func newList() []any { return make([]any, 0, 1) }

func asList(v any) ([]any, bool) {
	if list, ok := v.(filtered); ok {
		return list, true
	}
	list, ok := v.([]any)
	return list, ok
}

// members returns the keys and values of an object, or only the values of a list.
func members(v any) (keys []string, values []any) {
	switch v := v.(type) {
	case *Object:
		return v.keys, v.values
	case map[string]any:
		keys = slices.Sorted(maps.Keys(v))
		for _, key := range keys {
			values = append(values, v[key])
		}
		return keys, values
	}
	values, _ = asList(v)
	return nil, values
}

// IsCollection reports whether a value is a list or an object.
func IsCollection(v any) bool {
	switch v.(type) {
	case []any, filtered, *Object, map[string]any:
		return true
	}
	return false
}

// Plain returns a copy of a value that has only the collections of encoding/json.
func Plain(v any) any {
	if !IsCollection(v) {
		return v
	}
	keys, values := members(v)
	if _, ok := asList(v); ok {
		list := newList()
		for _, item := range values {
			list = append(list, Plain(item))
		}
		return list
	}
	object := make(map[string]any, len(keys))
	for i, key := range keys {
		object[key] = Plain(values[i])
	}
	return object
}

// Size estimates the bytes of a value as indented JSON.
func Size(v any) int { return sizeAt(v, 1) }

func sizeAt(v any, depth int) int {
	text, _ := v.(string)
	size := 2*depth + 4 + len(text)
	keys, values := members(v)
	for _, key := range keys {
		size += len(key)
	}
	for _, item := range values {
		size += sizeAt(item, depth+1)
	}
	return size
}

// Truthy converts a value as a condition does.
func Truthy(v any) bool {
	if text, ok := v.(string); ok {
		return text != ""
	}
	n := Number(v)
	return IsCollection(v) || (n != 0 && !math.IsNaN(n))
}

// Text converts a value as ${{ }} in a string does.
func Text(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case bool:
		return strconv.FormatBool(v)
	case int:
		return strconv.Itoa(v)
	case float64:
		return numberText(v)
	case []any, filtered:
		return "Array"
	case *Object, map[string]any:
		return "Object"
	}
	return ""
}

func numberText(n float64) string {
	switch {
	case n == 0: // also -0
		return "0"
	case math.IsInf(n, 1):
		return "Infinity"
	case math.IsInf(n, -1):
		return "-Infinity"
	}
	return strconv.FormatFloat(n, 'G', 15, 64)
}

// Number converts a value as a comparison of different types does. It returns NaN if there is no conversion.
func Number(v any) float64 {
	switch v := v.(type) {
	case nil:
		return 0
	case bool:
		if v {
			return 1
		}
		return 0
	case int:
		return float64(v)
	case float64:
		return v
	case string:
		return parseNumber(strings.TrimSpace(v))
	}
	return math.NaN()
}

var (
	decimal    = regexp.MustCompile(`^[-+]?(Infinity|(\.\d+|\d+\.?\d*)([eE][-+]?\d+)?)$`)
	hexOrOctal = regexp.MustCompile(`^0(x[0-9a-fA-F]+|o[0-7]+)$`)
)

func parseNumber(text string) float64 {
	switch {
	case text == "":
		return 0
	case decimal.MatchString(text):
		n, _ := strconv.ParseFloat(text, 64) // an overflow gives an infinity
		return n
	case hexOrOctal.MatchString(text):
		n, err := strconv.ParseUint(text, 0, 32)
		if err == nil {
			return float64(int32(n)) // GitHub's runner reads 32 bits with a sign
		}
	}
	return math.NaN()
}

// upper returns the form in which strings are compared. No other letter equals one of ASCII.
func upper(text string) string {
	return strings.Map(func(r rune) rune {
		if r == 'ı' || r == 'ſ' {
			return r
		}
		return unicode.ToUpper(r)
	}, text)
}

// compare applies one of == != < <= > >=.
func compare(a any, operator string, b any) bool {
	var less, equal, greater bool
	textA, isTextA := a.(string)
	textB, isTextB := b.(string)
	switch {
	case isTextA && isTextB:
		order := strings.Compare(upper(textA), upper(textB))
		less, equal, greater = order < 0, order == 0, order > 0
	case IsCollection(a) && IsCollection(b):
		equal = reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer()
	default:
		x, y := Number(a), Number(b)
		less, equal, greater = x < y, x == y, x > y
	}
	switch operator {
	case "==":
		return equal
	case "!=":
		return !equal
	case "<":
		return less
	case "<=":
		return less || equal
	case ">":
		return greater
	}
	return greater || equal
}
