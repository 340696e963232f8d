package diagnostics

import (
	"reflect"
	"slices"
	"time"
)

// Settings is a node's configuration as its report shows it. The zero value has no keys.
type Settings struct {
	values  map[string]any
	secrets []string
}

// Describe reads a struct whose fields have `key` tags. It shows numbers, durations and booleans, but the text of only
// the public keys, so a new setting is a secret until it is listed. Of a secret map, it shows the names.
func Describe(settings any, public []string) Settings {
	s := Settings{values: map[string]any{}}
	s.add(reflect.Indirect(reflect.ValueOf(settings)), "", public)
	return s
}

func (s *Settings) add(section reflect.Value, prefix string, public []string) {
	for i := range section.NumField() {
		name := section.Type().Field(i).Tag.Get("key")
		key, field := prefix+name, section.Field(i)
		switch {
		case name == "":
		case field.Kind() == reflect.Struct:
			s.add(field, key+".", public)
		case slices.Contains(public, key):
			s.values[key] = field.Interface()
		default:
			s.values[key] = s.withoutText(field)
		}
	}
}

// withoutText replaces each string in a value, and records it as a secret.
func (s *Settings) withoutText(v reflect.Value) any {
	switch {
	case v.Type() == reflect.TypeFor[time.Duration]():
		return time.Duration(v.Int()).String()
	case v.IsZero(), v.CanInt(), v.CanUint(), v.CanFloat(), v.Kind() == reflect.Bool:
		return v.Interface()
	case v.Kind() == reflect.Slice:
		list := make([]any, v.Len())
		for i := range list {
			list[i] = s.withoutText(v.Index(i))
		}
		return list
	case v.Kind() == reflect.Map:
		entries := map[string]any{}
		for name, value := range v.Seq2() {
			entries[name.String()] = s.withoutText(value)
		}
		return entries
	case v.Kind() == reflect.String:
		s.secrets = append(s.secrets, v.String())
	}
	return omitted
}
