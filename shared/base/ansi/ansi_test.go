package ansi

import (
	"regexp"
	"testing"
)

func TestEqualsTheGrammar(t *testing.T) {
	t.Parallel()
	sequence := regexp.MustCompile(`^\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|[ -/]*[0-~])`)
	color := regexp.MustCompile(`^\x1b\[[0-9;:]*m$`)
	var visit func(text string)
	visit = func(text string) {
		want := sequence.FindString(text)
		if got := Len(text); got != len(want) || IsColor(want) != color.MatchString(want) {
			t.Fatalf("%q begins with %q, but its length is %d, and IsColor %t", text, want, got, IsColor(want))
		}
		for _, c := range "\x1b[]1;? m\a\\é" {
			if len(text) < 5 {
				visit(text + string(c))
			}
		}
	}
	visit("")
}
