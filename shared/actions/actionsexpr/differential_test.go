package actionsexpr

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

const sampleJSON = `{"z": {"result": "failure", "files": ["b", "A"]}, "a": {"result": "success", "files": [], "Mixed-Case": 0},
 "list": [1, "08", null, true, {"result": ""}, [2, ["<&>"]]], "text": "${{ c }}", "n": 1.5, "none": null}`

// reference evaluates each expression on its standard input with GitHub's evaluator.
const reference = `const { Lexer, Parser, Evaluator, data } = require(process.argv[1]);
const contexts = JSON.parse('{"c":' + process.argv[2] + '}', data.reviver);
console.log(JSON.stringify(JSON.parse(require("fs").readFileSync(0)).map((source) => {
  try {
    return new Evaluator(new Parser(new Lexer(source).lex().tokens, ["c"], []).parse(), contexts).evaluate().coerceString();
  } catch {
    return "error";
  }
})));`

// grammar has the forms of an expression (E), an index (I), an index that cannot fail (K) and a literal (L). It avoids what
// GitHub's runner and its JavaScript evaluator disagree on, such as an error in an unused argument. TestRunnerBehavior covers that.
var grammar = map[rune][]string{
	'E': {
		"L", "L", "cI", "cII", "cIII", "!E", "(E)", "(E)I", "E == E", "E != E", "E<E", "E <= E", "E > E", "E>=E", "E && E", "E||E",
		"contains(E, E)", "startsWith(E, E)", "endsWith(E, E)", "join(E)", "join(cII, E)", "toJSON(E)", "fromJSON(toJSON(E))I",
		"format('{1}{{{0}}}', E, E)", "format('{1}', L)", "case(E, L, cK)", "case(E == E, L, !L, L, cK)", "(L L)",
	},
	'I': {".*", ".*", "[*]", ".z", ".A", ".list", ".list", ".result", ".files", ".mixed-case", ".text", ".n", ".none", "[1]", "['5']", "[E]"},
	'K': {".*", ".z", ".list", ".text", ".n", ".none", "[L]"},
	'L': {
		"null", "true", "false", "0", "-0", "1", "-1", "1.5", ".5", "8", "1e3", "0xff", "0o10", "4294967296",
		"''", "' '", "'0'", "'08'", "' 1 '", "'1e3'", "'0xff'", "'1_0'", "'a'", "'A'", "'['", "'true'", "'null'", "'Failure'", "'it''s'", "'é'", "'É'",
	},
}

func generate(r *rand.Rand, symbol rune, depth int) string {
	forms := grammar[symbol]
	if forms == nil {
		return string(symbol)
	}
	if symbol == 'E' && depth <= 0 {
		forms = forms[:5]
	}
	var out strings.Builder
	for _, next := range forms[r.IntN(len(forms))] {
		out.WriteString(generate(r, next, depth-1))
	}
	return out.String()
}

func sampleScope(t testing.TB) Scope {
	sample, err := FromJSON(sampleJSON)
	if err != nil {
		t.Fatal(err)
	}
	return Scope{Contexts: map[string]any{"c": sample, "github": map[string]any{"sha": "abc"}}}
}

//test:norace // without goroutines
func TestAgainstGitHubsEvaluator(t *testing.T) {
	testkit.Integration(t)
	library := needs.Cached(t, "actions-clients-1/expressions.js", ".ci/install/actions-clients")
	r := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	sources := make([]string, 20_000)
	for i := range sources {
		sources[i] = "toJSON(" + generate(r, 'E', 1+i%4) + ")"
	}
	input, _ := json.Marshal(sources)
	cmd := exec.Command(needs.Program(t, "node"), "-e", reference, library, sampleJSON)
	cmd.Stdin = bytes.NewReader(input)
	output, err := cmd.Output()
	var results []string
	if err = errors.Join(err, json.Unmarshal(output, &results)); err != nil {
		t.Fatal(err)
	}
	scope := sampleScope(t)
	failures := 0
	for i, source := range sources {
		got, err := scope.Evaluate(source)
		if err != nil {
			got = "error"
			failures++
		}
		if got != results[i] {
			t.Fatalf("%s = %v (%v); GitHub gives %s", source, got, err, results[i])
		}
	}
	if failures > len(sources)/2 {
		t.Errorf("%d of the expressions have no value to compare", failures)
	}
}

func TestRunnerBehavior(t *testing.T) {
	for _, c := range []struct{ name, source, want string }{
		{"numbers have 15 digits", "format('{0} {1} {2}', 1e14, 1e15, 0.00001)", "100000000000000 1E+15 1E-05"},
		{"every quote is unescaped", "'a''b''c'", "a'b'c"},
		{"case is lazy", "case(true, 1, fromJSON(''))", "1"},
		{"format is lazy", "format('{0}', 1, fromJSON(''))", "1"},
		{"JSON is lenient", `join(fromJSON('{b: ''x"'', /* c */ a: 2,}').*)`, `x",2`},
		{"empty lists differ", "fromJSON('[]') == fromJSON('[]')", "false"},
		{"gitea is github", "gitea.SHA", "abc"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := sampleScope(t).Evaluate(c.source)
			if err != nil || Text(got) != c.want {
				t.Errorf("%s = %v, %v; want %s", c.source, got, err, c.want)
			}
		})
	}
}

func FuzzParse(f *testing.F) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 30 {
		f.Add(generate(r, 'E', 3))
	}
	scope := sampleScope(f)
	f.Fuzz(func(t *testing.T, source string) {
		value, err := scope.Evaluate(source)
		if err != nil || strings.TrimSpace(source) == "" {
			return
		}
		again, err := scope.Evaluate("(" + source + ")")
		if len(source) < 4*maxDepth && (err != nil || ToJSON(again) != ToJSON(value)) {
			t.Errorf("%q is %v, and in parentheses %v, %v", source, value, again, err)
		}
	})
}

func FuzzFromJSON(f *testing.F) {
	f.Add(sampleJSON)
	f.Add(`{a: ['b\'', 1e3,], /* c */}`)
	f.Fuzz(func(t *testing.T, text string) {
		value, err := FromJSON(text)
		if err != nil && len(text) < maxJSONDepth && json.Valid([]byte(text)) {
			t.Errorf("%q: %v", text, err)
		}
		if _, err := FromJSON(ToJSON(value)); err != nil {
			t.Errorf("%q does not survive toJSON: %v", text, err)
		}
	})
}
