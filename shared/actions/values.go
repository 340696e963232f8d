package actions

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/ci"
)

// ordered returns an object whose members have the order of keys in toJSON and the filter *.
func ordered(values object, keys []string) *actionsexpr.Object {
	out := new(actionsexpr.Object)
	for _, key := range keys {
		out.Set(key, values[key])
	}
	return out
}

// encode returns a value as JSON. NaN, which JSON lacks and no template can write, gives null.
func encode(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	if e.SetEscapeHTML(false); e.Encode(v) != nil {
		return "null"
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// decodeObject returns the empty object for text that is no JSON object.
func decodeObject(src string) object {
	var v object
	if json.Unmarshal([]byte(src), &v) != nil || v == nil {
		return object{}
	}
	return v
}

func texts(values map[string]string) object {
	out := make(object, len(values))
	for key, value := range values {
		out[key] = value
	}
	return out
}

// brief returns users' text as one short line for a message or a name.
func brief(text string) string {
	const limit = 100
	printable := strings.Map(func(r rune) rune {
		if strconv.IsPrint(r) {
			return r
		}
		return ' '
	}, ci.Cut(text, 4*limit))
	if line := strings.Join(strings.Fields(printable), " "); len(line) <= limit {
		return line
	}
	return ci.Cut(strings.Join(strings.Fields(printable), " "), limit-len("...")) + "..."
}
