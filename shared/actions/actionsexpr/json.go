package actionsexpr

import (
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"strings"
)

const maxJSONDepth = 100

// ToJSON returns a value as the function toJSON does.
func ToJSON(v any) string { return string(appendJSON(nil, v, "\n")) }

// MarshalJSON implements json.Marshaler.
func (o *Object) MarshalJSON() ([]byte, error) { return appendJSON(nil, o, "\n"), nil }

func appendJSON(out []byte, v any, newline string) []byte {
	text, isText := v.(string)
	switch {
	case v == nil:
		return append(out, "null"...)
	case isText:
		return appendQuoted(out, text)
	case !IsCollection(v):
		return append(out, Text(v)...)
	}
	brackets := "{}"
	if _, ok := asList(v); ok {
		brackets = "[]"
	}
	out = append(out, brackets[0])
	keys, values := members(v)
	indented := newline + "  "
	for i, item := range values {
		if i > 0 {
			out = append(out, ',')
		}
		out = append(out, indented...)
		if keys != nil {
			out = append(appendQuoted(out, keys[i]), ": "...)
		}
		out = appendJSON(out, item, indented)
	}
	if len(values) > 0 {
		out = append(out, newline...)
	}
	return append(out, brackets[1])
}

func appendQuoted(out []byte, text string) []byte {
	var quoted strings.Builder
	encoder := json.NewEncoder(&quoted)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(text) // a string always encodes
	return append(out, strings.TrimSuffix(quoted.String(), "\n")...)
}

// FromJSON reads text as the function fromJSON does. Like GitHub's runner, it also accepts single
// quotes, keys without quotes, trailing commas and comments. Its errors quote none of the text.
func FromJSON(text string) (any, error) {
	r := jsonReader{rest: text}
	v, ok := r.value(0)
	r.skipSpace()
	if !ok || r.rest != "" {
		return nil, fmt.Errorf("invalid JSON at byte %d", len(text)-len(r.rest)+1)
	}
	return v, nil
}

type jsonReader struct{ rest string }

func (r *jsonReader) skipSpace() {
	for {
		r.rest = strings.TrimLeft(r.rest, " \t\r\n")
		switch {
		case strings.HasPrefix(r.rest, "//"):
			_, r.rest, _ = strings.Cut(r.rest, "\n")
		case strings.HasPrefix(r.rest, "/*"):
			_, r.rest, _ = strings.Cut(r.rest[2:], "*/")
		default:
			return
		}
	}
}

func (r *jsonReader) accept(symbol string) (found bool) {
	r.skipSpace()
	r.rest, found = strings.CutPrefix(r.rest, symbol)
	return found
}

// items calls read for each item of a collection, up to the symbol end.
func (r *jsonReader) items(end string, read func() bool) bool {
	for !r.accept(end) {
		if !read() {
			return false
		}
		if !r.accept(",") {
			return r.accept(end)
		}
	}
	return true
}

func (r *jsonReader) value(depth int) (any, bool) {
	switch {
	case depth > maxJSONDepth:
		return nil, false
	case r.accept("["):
		list := newList()
		ok := r.items("]", func() bool {
			item, ok := r.value(depth + 1)
			list = append(list, item)
			return ok
		})
		return list, ok
	case r.accept("{"):
		object := new(Object)
		return object, r.items("}", func() bool {
			key, _, ok := r.scalar()
			if !ok || !r.accept(":") {
				return false
			}
			item, ok := r.value(depth + 1)
			object.Set(key, item)
			return ok
		})
	}
	text, quoted, ok := r.scalar()
	if quoted || !ok {
		return text, ok
	}
	if v, ok := keywords[text]; ok {
		return v, true
	}
	n := parseNumber(text)
	return n, !math.IsNaN(n)
}

var bareWord = regexp.MustCompile(`^[\w$.+-]+`)

// scalar reads a string in quotes, or a word.
func (r *jsonReader) scalar() (text string, quoted, ok bool) {
	if !strings.HasPrefix(r.rest, `"`) && !strings.HasPrefix(r.rest, "'") {
		text = bareWord.FindString(r.rest[:min(len(r.rest), 400)])
		r.rest = r.rest[len(text):]
		return text, false, text != ""
	}
	standard := []byte{'"'}
	for i := 1; i < len(r.rest); i++ {
		c := r.rest[i]
		switch {
		case c == r.rest[0]:
			r.rest = r.rest[i+1:]
			err := json.Unmarshal(append(standard, '"'), &text)
			return text, true, err == nil
		case c == '\\' && i+1 < len(r.rest):
			i++
			if r.rest[i] != '\'' {
				standard = append(standard, c)
			}
			standard = append(standard, r.rest[i])
		case c < ' ' || c == '"':
			standard = fmt.Appendf(standard, `\u%04x`, c)
		default:
			standard = append(standard, c)
		}
	}
	return "", true, false
}
