package spec

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Describe renders a parsed workflow or step as YAML for people: every default is
// applied and unset fields are omitted. The keys follow the stored fields, so new fields
// appear without a change here, and the result is not a workflow file.
func Describe[T ci.Workflow | ci.Step](v *T) (string, error) {
	var out strings.Builder
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	if err := enc.Encode(describeValue("", reflect.ValueOf(v))); err != nil {
		return "", ci.Errorf(ci.Internal, "cannot render the workflow: %w", err)
	}
	if err := enc.Close(); err != nil {
		return "", ci.Errorf(ci.Internal, "cannot render the workflow: %w", err)
	}
	return out.String(), nil
}

var wordBoundary = regexp.MustCompile(`([a-z0-9])([A-Z])|([A-Z])([A-Z][a-z])`)

// describedKeys are the fields whose key in a workflow file is not their name in snake case.
var describedKeys = map[string]string{"MilliCPU": "cpu", "Caches": "cache", "TargetService": "service", "TargetSandbox": "sandbox"}

func describeKey(field string) string {
	if key, ok := describedKeys[field]; ok {
		return key
	}
	return strings.ToLower(wordBoundary.ReplaceAllString(field, "${1}${3}_${2}${4}"))
}

func describeValue(field string, v reflect.Value) *yaml.Node {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return untagged("null")
		}
		return describeValue(field, v.Elem())
	case reflect.Struct:
		n := &yaml.Node{Kind: yaml.MappingNode}
		for f, value := range v.Fields() {
			empty := value.IsZero() || (value.Kind() == reflect.Slice || value.Kind() == reflect.Map) && value.Len() == 0
			if f.IsExported() && !empty {
				n.Content = append(n.Content, untagged(describeKey(f.Name)), describeValue(f.Name, value))
			}
		}
		return compact(n)
	case reflect.Map:
		n, keys := &yaml.Node{Kind: yaml.MappingNode}, v.MapKeys()
		slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		for _, key := range keys {
			n.Content = append(n.Content, describeValue("", key), describeValue("", v.MapIndex(key)))
		}
		return n
	case reflect.Slice:
		n := &yaml.Node{Kind: yaml.SequenceNode}
		for i := range v.Len() {
			n.Content = append(n.Content, describeValue(field, v.Index(i)))
		}
		return compact(n)
	case reflect.String:
		n := new(yaml.Node)
		n.SetString(v.String())
		return n
	case reflect.Int64:
		return untagged(describeQuantity(field, v))
	default:
		return untagged(fmt.Sprint(v))
	}
}

func describeQuantity(field string, v reflect.Value) string {
	switch {
	case v.Type() == reflect.TypeFor[time.Duration]():
		text := time.Duration(v.Int()).String()
		return strings.Replace(strings.Replace(text, "m0s", "m", 1), "h0m", "h", 1)
	case field == "MilliCPU":
		return strconv.FormatFloat(float64(v.Int())/1000, 'f', -1, 64)
	case field == "Memory" || field == "Disk" || field == "MaxSize":
		return ci.Size(v.Int())
	default:
		return strconv.FormatInt(v.Int(), 10)
	}
}

func untagged(text string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: text} }

// compact puts a collection of a few short scalars on one line.
func compact(n *yaml.Node) *yaml.Node {
	const maxWidth = 60
	width := 0
	for _, c := range n.Content {
		if width += len(c.Value) + 2; c.Kind != yaml.ScalarNode || strings.Contains(c.Value, "\n") || width > maxWidth {
			return n
		}
	}
	n.Style = yaml.FlowStyle
	return n
}
