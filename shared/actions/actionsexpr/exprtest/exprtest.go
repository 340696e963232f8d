// Package exprtest runs GitHub's test data for expressions, which is not part of this repository.
package exprtest

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
)

// Conformance checks an evaluator of templates against the files in SLIPWAY_EXPRESSION_DATA. It
// compares each value with its type, and requires an error where GitHub gives one.
func Conformance(t *testing.T, evaluate func(t *testing.T, expression string, contexts map[string]any) (text string, err error)) {
	files, _ := filepath.Glob(filepath.Join(os.Getenv("SLIPWAY_EXPRESSION_DATA"), "*.json"))
	if len(files) == 0 {
		t.Fatal("set SLIPWAY_EXPRESSION_DATA to expressions/testdata of a clone of actions/languageservices")
	}
	count := 0
	for _, file := range files {
		for _, c := range readCases(t, file) {
			count++
			contexts := map[string]any{}
			for name, text := range c.Contexts {
				contexts[strings.ToLower(name)], _ = actionsexpr.FromJSON(string(text)) // it is valid JSON
			}
			got, err := evaluate(t, c.Expr, contexts)
			if (err != nil) != (c.Err != nil) || got != actionsexpr.Text(c.Result.Value) {
				t.Errorf("%s: %s = %q, %v; want %v, %v", filepath.Base(file), c.Expr, got, err, c.Result.Value, c.Err)
			}
			typed := "toJSON(" + c.Expr + ")"
			if _, err := actionsexpr.Parse(typed); err != nil || c.Err != nil { // some cases are at the limit of depth
				continue
			}
			var value any
			got, err = evaluate(t, typed, contexts)
			if err != nil || json.Unmarshal([]byte(got), &value) != nil || !reflect.DeepEqual(value, c.Result.Value) {
				t.Errorf("%s: %s = %s, %v; want %v", filepath.Base(file), typed, got, err, c.Result.Value)
			}
		}
	}
	t.Logf("%d expressions", count)
}

type testCase struct {
	Expr     string
	Contexts map[string]json.RawMessage
	Result   struct{ Value any }
	Err      any
}

func readCases(t *testing.T, file string) []testCase {
	var groups map[string][]testCase
	data, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(bytes.TrimPrefix(data, []byte("\ufeff")), &groups)
	}
	if err != nil {
		t.Fatal(err)
	}
	return slices.Concat(slices.Collect(maps.Values(groups))...)
}
