package shardcheck

import (
	"slices"
	"testing"
)

// Playwright names a file from its test directory, so one name can be the end of another.
func TestMatchOfEqualFileNames(t *testing.T) {
	t.Parallel()
	matcher := NewMatcher([]string{"e2e/a/cart.spec.js", "e2e/a/pay.spec.js", "e2e/b/pay.spec.js", "e2e/cart.spec.js"})
	for class, want := range map[string][]int{"cart.spec.js": {3}, "a/cart.spec.js": {0}, "pay.spec.js": nil} {
		got := matcher.Match(Case{Suite: class, Name: "works"})
		if !slices.Equal(got, want) {
			t.Errorf("%s matches %v, want %v", class, got, want)
		}
	}
}
