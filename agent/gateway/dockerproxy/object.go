package dockerproxy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// object is a JSON object whose members keep their order and their bytes, so
// that fields and numbers that we do not know reach the engine as they came.
//
// The engine decodes into Go structs: it takes a field's name in any case, and
// of several members for one field the later ones, merged as Go does. What reads
// an object here folds such members into one and writes that alone, so that the
// engine sees what we saw.
type object []member

type member struct {
	key   string
	value json.RawMessage
}

// parseObject reads the first value of raw, and returns what is behind it. Null
// is an object without members.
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
			m.key, _ = t.(string) // the decoder takes nothing else for a key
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
		key, _ := json.Marshal(m.key) // a string always has a form
		b.Write(key)
		b.WriteByte(':')
		b.Write(m.value)
	}
	b.WriteByte('}')
	return b.Bytes()
}

func isNull(v json.RawMessage) bool { return string(v) == "null" }

// values returns what the members for a field hold, in order.
func (o object) values(field string) []json.RawMessage {
	var out []json.RawMessage
	for _, m := range o {
		if strings.EqualFold(m.key, field) {
			out = append(out, m.value)
		}
	}
	return out
}

// set makes a member the only one for its field.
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
func (o object) text(field string) (string, error) {
	var s string
	for _, v := range o.values(field) {
		if err := json.Unmarshal(v, &s); err != nil {
			return "", fmt.Errorf("%s: %w", field, err)
		}
	}
	return s, nil
}

// list returns a field that is a list, of T; nil when it is missing or null.
func list[T any](o object, field string) ([]T, error) {
	var out []T
	for _, v := range o.values(field) {
		// A list of its own each time: Go would merge the old elements' fields.
		var l []T
		if err := json.Unmarshal(v, &l); err != nil {
			return nil, fmt.Errorf("%s: %w", field, err)
		}
		out = l
	}
	return out, nil
}

// setAny is set for what certainly has a JSON form.
func (o *object) setAny(field string, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("%s: %w", field, err)
	}
	o.set(field, raw)
	return nil
}
