package shardcheck

import (
	"slices"
	"strings"
	"unicode"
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

// Case identifies a test case of a report.
type Case struct{ File, Suite, SuiteFile, Name string }

func (c Case) containers() []string { return []string{c.File, c.Suite, c.SuiteFile} }

// Matcher finds the test cases of reports in a list of names. It refers to a name by its index.
type Matcher struct {
	names []string
	root  *suffix
}

// NewMatcher returns a Matcher for the list of all shards.
func NewMatcher(names []string) *Matcher {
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
	return &Matcher{names, root}
}

// Match returns the listed names that a test case belongs to: those that have the most words in
// common with its file or class, followed by its name. A listed name may lack the leading words of
// the report's, as ./cart does for example.com/shop/cart. It may also have more, as
// src/test/java/shop/CartTest.java has for shop.CartTest, if every other name that ends alike is longer.
func (m *Matcher) Match(c Case) []int {
	var best match
	name := words(c.Name)
	for _, container := range c.containers() {
		best.improve(m.within(words(container), name))
	}
	if best.common == 0 {
		// pytest names a skipped module, and Node.js a file without tests, in place of a test.
		best = m.root.endingAt(name)
	}
	for end := len(name) - 1; end > 0 && best.common == 0; end-- {
		inner := m.root.endingAt(name[:end])
		if inner.complete {
			best = inner
		}
	}
	return m.bySpelling(best.names, c)
}

// match is a set of names that have some words in common with a path.
type match struct {
	names    []int
	common   int
	complete bool // the names have no further words
}

func (m *match) improve(other match) {
	if other.common > m.common {
		*m = other
	}
}

// within returns the best match for a file or class, followed by a test's name.
func (m *Matcher) within(container, name []string) (best match) {
	if len(container) == 0 {
		return best
	}
	path := slices.Concat(container, name)
	for end := len(container); end <= len(path); end++ {
		found := m.root.endingAt(path[:end])
		// The subtest TestImports/cart says nothing about the package cart.
		if end-found.common <= len(container) {
			best.improve(found)
		}
	}
	for end := len(container) - 1; end > best.common; end-- {
		best.improve(m.root.endingAt(path[:end]))
	}
	return best
}

// maxAlike bounds the work for a test case whose words are those of many names.
const maxAlike = 1000

// bySpelling chooses among names that differ only in punctuation, such as [id].js and id.js.
// It returns all of them if the report spells none as the list does.
func (m *Matcher) bySpelling(alike []int, c Case) []int {
	if len(alike) > maxAlike {
		return nil
	}
	if len(alike) < 2 {
		return alike
	}
	var spelled []int
	for _, i := range alike {
		name := m.names[i]
		samePath := func(path string) bool { return endsWith(path, "/", name) || endsWith(name, "/", path) }
		if endsWith(name, "::", c.Name) || samePath(c.Name) || slices.ContainsFunc(c.containers(), samePath) {
			spelled = append(spelled, i)
		}
	}
	if len(spelled) == 0 {
		return alike
	}
	return spelled
}

// endsWith reports whether end is the complete text, or its part after a separator.
func endsWith(text, separator, end string) bool {
	before, found := strings.CutSuffix(text, end)
	return found && end != "" && (before == "" || strings.HasSuffix(before, separator))
}

// endingAt returns the names that share the longest ending with a path.
func (root *suffix) endingAt(path []string) (found match) {
	node := root
	for i, word := range slices.Backward(path) {
		node = node.before[word]
		switch {
		case node == nil:
			return found
		case len(node.exact) > 0:
			found = match{node.exact, len(path) - i, true}
		case i == 0 && len(node.longer) == 1:
			found = match{node.longer, len(path), false}
		}
	}
	return found
}
