package shardplan

import (
	"slices"
	"strings"
	"unicode"

	"github.com/slipway-ci/slipway/coordinator/results"
)

// extensions are those of files that a report names as a class or module.
var extensions = []string{"py", "java", "kt", "scala", "groovy", "php", "cs", "rb", "swift", "t"}

// words splits a name at punctuation, so that a path, a class and a test ID compare equal:
// tests/test_cart.py::TestCart and tests.test_cart.TestCart have the same words.
func words(name string) []string {
	all := strings.FieldsFunc(name, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '_' && r != '-'
	})
	return slices.DeleteFunc(all, func(word string) bool { return slices.Contains(extensions, word) })
}

// suffix is a node of a trie of the listed names, read from their last word.
type suffix struct {
	before map[string]*suffix
	// exact are the names with exactly these words. They differ only in punctuation.
	exact []int
	// longer are the first two of the names with the fewest words before these, and extra is that number.
	longer []int
	extra  int
}

func (s *suffix) noteLonger(name, extra int) {
	switch {
	case len(s.longer) == 0 || extra < s.extra:
		s.longer = []int{name}
		s.extra = extra
	case extra == s.extra && len(s.longer) == 1:
		s.longer = append(s.longer, name)
	}
}

// newMatcher returns the root of the trie.
func newMatcher(names []string) *suffix {
	root := &suffix{}
	for i, name := range names {
		node := root
		for place, word := range slices.Backward(words(name)) {
			node.noteLonger(i, place+1)
			if node.before == nil {
				node.before = map[string]*suffix{}
			}
			if node.before[word] == nil {
				node.before[word] = &suffix{}
			}
			node = node.before[word]
		}
		node.exact = append(node.exact, i)
	}
	return root
}

// match returns the listed names that a test case belongs to: those that have the most words in
// common with its file or class, followed by its name. A listed name may lack the leading words of
// the report's, as ./cart does for example.com/shop/cart. It may also have more, as
// src/test/java/shop/CartTest.java has for shop.CartTest, if every other name that ends alike is longer.
func (root *suffix) match(t *results.Test) (names []int) {
	most := 0
	name := words(t.Name)
	for _, container := range []string{t.File, t.Suite, t.SuiteFile} {
		path := append(words(container), name...)
		for end := len(path); end > most; end-- {
			found, common := root.endingAt(path[:end])
			if common > most {
				names, most = found, common
			}
		}
	}
	return names
}

// endingAt returns the names that share the longest ending with a path, and its length.
func (root *suffix) endingAt(path []string) (names []int, common int) {
	node := root
	for i, word := range slices.Backward(path) {
		node = node.before[word]
		switch {
		case node == nil:
			return names, common
		case len(node.exact) > 0:
			names, common = node.exact, len(path)-i
		case i == 0 && len(node.longer) == 1:
			names, common = node.longer, len(path)
		}
	}
	return names, common
}
