package settings

import (
	"reflect"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/workflow/expr/suggest"
)

// tree lays a parsed file over a struct.
type tree struct{ doc *spec.Document }

func (t tree) problem(n *yaml.Node, format string, args ...any) {
	t.doc.Errorf(n, "value", "", format, args...)
}

// pairs returns keys and values of a mapping; nil, with a problem, when it is none.
func (t tree) pairs(n *yaml.Node, what string) (keys, values []*yaml.Node) {
	n = deref(n)
	if n.Kind != yaml.MappingNode {
		t.problem(n, "%s must be a mapping of keys to values", what)
		return nil, nil
	}
	seen := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		k, v := deref(n.Content[i]), deref(n.Content[i+1])
		switch {
		case k.Kind != yaml.ScalarNode:
			t.problem(n.Content[i], "a key must be a string")
		case seen[k.Value] > 0:
			t.problem(k, "the key %s is already set in line %d", k.Value, seen[k.Value])
		default:
			seen[k.Value] = k.Line
			keys, values = append(keys, k), append(values, v)
		}
	}
	return keys, values
}

// mapping reads a mapping whose keys must be those of the struct.
func (t tree) mapping(n *yaml.Node, into reflect.Value, prefix string) {
	what := strings.TrimSuffix(prefix, ".")
	if what == "" {
		what = "the file"
	}
	fields := map[string]reflect.Value{}
	var known []string
	for i := range into.NumField() {
		if name := into.Type().Field(i).Tag.Get("key"); name != "" {
			fields[name] = into.Field(i)
			known = append(known, name)
		}
	}
	keys, values := t.pairs(n, what)
	for i, k := range keys {
		f, ok := fields[k.Value]
		switch v := values[i]; {
		case !ok:
			t.problem(k, "unknown key %s%s", prefix+k.Value, hint(k.Value, known))
		case v.Kind == yaml.ScalarNode && v.ShortTag() == "!!null":
			t.problem(k, "%s has no value: write one, or remove the key", prefix+k.Value)
		case f.Kind() == reflect.Struct:
			t.mapping(v, f, prefix+k.Value+".")
		default:
			t.value(v, f, prefix+k.Value)
		}
	}
}

func (t tree) value(n *yaml.Node, into reflect.Value, name string) {
	switch into.Kind() {
	case reflect.Slice:
		// A list with a type of its own, such as no_proxy, can also be written as in its variable.
		if n.ShortTag() == "!!str" && into.Type().Name() != "" {
			_ = parse(into, n.Value) // any text is a list
			return
		}
		if n.Kind != yaml.SequenceNode {
			t.problem(n, "%s must be a list", name)
			return
		}
		list := reflect.MakeSlice(into.Type(), len(n.Content), len(n.Content))
		for i, c := range n.Content {
			t.scalar(deref(c), list.Index(i), name)
		}
		into.Set(list)
	case reflect.Map:
		keys, values := t.pairs(n, name)
		m := reflect.MakeMap(into.Type())
		for i, k := range keys {
			e := reflect.New(into.Type().Elem()).Elem()
			t.scalar(values[i], e, name+"."+k.Value)
			m.SetMapIndex(reflect.ValueOf(k.Value), e)
		}
		into.Set(m)
	default:
		t.scalar(n, into, name)
	}
}

func (t tree) scalar(n *yaml.Node, into reflect.Value, name string) {
	if n.Kind != yaml.ScalarNode || n.ShortTag() == "!!null" {
		t.problem(n, "%s must be a single value", name)
		return
	}
	if err := scalar(into, n.Value); err != nil {
		t.problem(n, "%s: %v", name, err)
	}
}

// deref follows aliases to what they stand for.
func deref(n *yaml.Node) *yaml.Node {
	for n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	return n
}

func hint(name string, known []string) string {
	if h := suggest.Hint(name, known); h != "" {
		return " (" + h + ")"
	}
	return ""
}
