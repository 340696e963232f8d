package actionsrunner

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestParseEnvFile(t *testing.T) {
	got, err := envFileValues("\ufeffA=1<<2=3\r\n\nB<<E=F\n\nx\nE=F\nC<<E\nE\nD=")
	if want := map[string]string{"A": "1<<2=3", "B": "\nx", "C": "", "D": ""}; err != nil || !maps.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	for _, text := range []string{"A=1\nsecret", "A=1\n=secret", "A=1\nB<<E\nsecret", "A=1\nB<<\nsecret\n\n"} {
		if _, err := envFileValues(text); err == nil || !strings.HasPrefix(err.Error(), "line 2 ") || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzParsers(f *testing.F) {
	f.Add("A<<E\nx\nE\n")
	f.Add("::error file=a,line=1::b::c")
	f.Add("##[warning a=b;]c")
	f.Fuzz(func(t *testing.T, text string) {
		if values, _ := envFileValues(text); values[""] != "" {
			t.Errorf("%q sets a variable without a name", text)
		}
		if c, ok := parseCommand(text); ok && c.name == "" {
			t.Errorf("%q is a command without a name", text)
		}
	})
}

func envFileValues(text string) (map[string]string, error) {
	values := map[string]string{}
	return values, parseEnvFile(text, func(name, value string) { values[name] = value })
}

func FuzzMetadata(f *testing.F) {
	f.Add("inputs: {a: {default: 1}}\nruns: {using: composite, steps: [&a {run: x, shell: sh}, *a]}")
	f.Fuzz(func(t *testing.T, text string) {
		var a action
		if a.decode([]byte(text), "action.yml") == nil && a.Runs.Steps == nil && a.Runs.Image+a.Runs.Main == "" {
			t.Errorf("%q is an action that runs nothing", text)
		}
	})
}

func TestSplitArguments(t *testing.T) {
	got := splitArguments(` a  "b c"d '*.go' it's "" \"e\\" f" g\h `)
	if want := []string{"a", "b cd", "'*.go'", "it's", "", `"e\ f`, `g\h`}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
