package dockerproxy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// object is a JSON object that preserves the order and bytes of its members, so that unknown fields and large numbers
// reach the engine unchanged.
//
// The engine decodes into Go structs, so it matches field names case-insensitively and merges duplicates. The
// accessors merge duplicates the same way, and set writes a single member, so the engine sees what the proxy saw.
type object []member

type member struct {
	key   string
	value json.RawMessage
}

// parseObject reads the first value of raw, and returns the remaining bytes. Null is an object without members.
func parseObject(raw []byte) (o object, rest []byte, err error) {
	d := json.NewDecoder(bytes.NewReader(raw))
	t, err := d.Token()
	if err != nil {
		return nil, nil, fmt.Errorf("at byte %d: %w", d.InputOffset(), err)
	}
	if t == nil {
		return nil, raw[d.InputOffset():], nil
	}
	if t != json.Delim('{') {
		return nil, nil, fmt.Errorf("expected a JSON object, but found %v", t)
	}
	for d.More() {
		var m member
		if t, err = d.Token(); err == nil {
			m.key, _ = t.(string) // the decoder accepts only strings as keys
			err = d.Decode(&m.value)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("at byte %d: %w", d.InputOffset(), err)
		}
		o = append(o, m)
	}
	if _, err = d.Token(); err != nil {
		return nil, nil, fmt.Errorf("at byte %d: %w", d.InputOffset(), err)
	}
	return o, raw[d.InputOffset():], nil
}

func (o object) encode() json.RawMessage {
	var b bytes.Buffer
	b.WriteByte('{')
	for i, m := range o {
		if i > 0 {
			b.WriteByte(',')
		}
		key, _ := json.Marshal(m.key) // strings always encode
		b.Write(key)
		b.WriteByte(':')
		b.Write(m.value)
	}
	b.WriteByte('}')
	return b.Bytes()
}

func isNull(v json.RawMessage) bool { return string(v) == "null" }

// values returns the values of all members that match field, in order.
func (o object) values(field string) []json.RawMessage {
	var out []json.RawMessage
	for _, m := range o {
		if strings.EqualFold(m.key, field) {
			out = append(out, m.value)
		}
	}
	return out
}

// set replaces all members that match field with a single one.
func (o *object) set(field string, v json.RawMessage) {
	*o = slices.DeleteFunc(*o, func(m member) bool { return strings.EqualFold(m.key, field) })
	*o = append(*o, member{field, v})
}

// object returns a field that is a struct behind a pointer, or a map; nil when
// it is missing or null.
func (o object) object(field string) (object, error) {
	var out object
	for _, v := range o.values(field) {
		if isNull(v) {
			out = nil
			continue
		}
		part, _, err := parseObject(v)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", field, err)
		}
		if out == nil {
			out = object{}
		}
		out = append(out, part...)
	}
	return out, nil
}

// text returns a field that is a string.
func (o object) text(field string) (string, error) { return scalar[string](o, field) }

// scalar returns a field that is a T, or the zero value if it is missing.
func scalar[T string | bool](o object, field string) (value T, err error) {
	for _, v := range o.values(field) {
		err = json.Unmarshal(v, &value)
		if err != nil {
			return value, fmt.Errorf("%s: %w", field, err)
		}
	}
	return value, nil
}

// list returns a field that is a list, of T; nil when it is missing or null.
func list[T any](o object, field string) ([]T, error) {
	var out []T
	for _, v := range o.values(field) {
		// Decode into a new slice each time, or encoding/json would merge the old elements' fields.
		var l []T
		if err := json.Unmarshal(v, &l); err != nil {
			return nil, fmt.Errorf("%s: %w", field, err)
		}
		out = l
	}
	return out, nil
}

// setAny is like set, but first encodes v as JSON.
func (o *object) setAny(field string, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("%s: %w", field, err)
	}
	o.set(field, raw)
	return nil
}
