package actionsexpr

import (
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
)

// Segment is literal text or one expression of a template.
type Segment struct {
	Text   string
	IsExpr bool
	Offset int // in the template
}

// Split cuts a template at its ${{ }}. Braces inside a quoted string end nothing.
func Split(template string) (segments []Segment, _ error) {
	for at := 0; at < len(template); {
		open := strings.Index(template[at:], "${{")
		if open < 0 {
			return append(segments, Segment{Text: template[at:], Offset: at}), nil
		}
		if open > 0 {
			segments = append(segments, Segment{Text: template[at : at+open], Offset: at})
		}
		start := at + open + len("${{")
		end := start
		for quoted := false; end < len(template) && (quoted || !strings.HasPrefix(template[end:], "}}")); end++ {
			quoted = quoted != (template[end] == '\'')
		}
		if end == len(template) {
			return nil, errors.New("${{ is not closed by }}")
		}
		segments = append(segments, Segment{strings.TrimSpace(template[start:end]), true, at + open})
		at = end + len("}}")
	}
	return segments, nil
}

var formatEscaper = strings.NewReplacer("'", "''", "{", "{{", "}", "}}")

// Unwrap returns the value of the key if, in which ${{ }} is optional, as one expression.
func Unwrap(condition string) string {
	segments, err := Split(strings.TrimSpace(condition))
	switch {
	case err != nil:
		return condition // Parse reports it
	case len(segments) == 0:
		return ""
	case len(segments) == 1:
		return segments[0].Text
	}
	var format strings.Builder
	var args []string
	for _, s := range segments {
		if s.IsExpr {
			format.WriteString("{" + strconv.Itoa(len(args)) + "}")
			args = append(args, s.Text)
		} else {
			format.WriteString(formatEscaper.Replace(s.Text))
		}
	}
	return "format('" + format.String() + "', " + strings.Join(args, ", ") + ")"
}

// Value evaluates a template to a Plain value. A single expression keeps the type of its result.
func (s Scope) Value(template string) (any, error) {
	if err := s.Charge(ParseCost * len(template)); err != nil {
		return nil, err
	}
	segments, err := Split(template)
	if err != nil {
		return nil, err
	}
	var text strings.Builder
	for _, part := range segments {
		var v any = part.Text
		if part.IsExpr {
			v, err = s.Evaluate(part.Text)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot evaluate %.100s: %w", strings.Join(strings.Fields(part.Text), " "), err)
		}
		if len(segments) == 1 {
			return Plain(v), s.Charge(Size(v))
		}
		text.WriteString(Text(v))
		if text.Len() > MaxValue {
			break
		}
	}
	return s.result(text.String())
}

// Text evaluates a template to text.
func (s Scope) Text(template string) (string, error) {
	v, err := s.Value(template)
	return Text(v), err
}

// Bool evaluates a template to true or false. An empty result gives fallback.
func (s Scope) Bool(template string, fallback bool) (bool, error) {
	text, err := s.Text(template)
	if err != nil || text == "" {
		return fallback, err
	}
	word := strings.ToLower(strings.TrimSpace(text))
	if word != "true" && word != "false" {
		return false, fmt.Errorf("%.100q is not true or false", text)
	}
	return word == "true", nil
}

// IsInsert reports whether a key is GitHub's directive that merges a mapping into its parent.
func IsInsert(key string) bool { return strings.ReplaceAll(key, " ", "") == "${{insert}}" }

// Fill evaluates the templates in the strings and keys of a Plain value.
func (s Scope) Fill(v any) (any, error) {
	switch v := v.(type) {
	case string:
		return s.Value(v)
	case []any:
		return s.fillList(v)
	case map[string]any:
		return s.fillMapping(v)
	}
	return v, nil
}

func (s Scope) fillList(items []any) (any, error) {
	out := newList()
	for _, item := range items {
		filled, err := s.Fill(item)
		if err != nil {
			return nil, err
		}
		list, isList := filled.([]any)
		_, computed := item.(string)
		if isList && computed { // as on GitHub, it is spliced in
			out = append(out, list...)
		} else {
			out = append(out, filled)
		}
	}
	return out, nil
}

func (s Scope) fillMapping(mapping map[string]any) (any, error) {
	out := make(map[string]any, len(mapping))
	keys, values := members(mapping)
	for i, key := range keys {
		filled, err := s.Fill(values[i])
		if err != nil {
			return nil, err
		}
		if more, ok := filled.(map[string]any); ok && IsInsert(key) {
			maps.Copy(out, more)
			continue
		}
		name, err := s.Text(key)
		if err != nil {
			return nil, err
		}
		out[name] = filled
	}
	return out, nil
}
