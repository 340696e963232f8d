// Package features maps the module's files and end-to-end tests to the product's features, and gives each
// package its import rules. CI runs the tests of changed features first. The table is features.txt.
package features

import (
	"cmp"
	_ "embed"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Names lists the features, in the order of the table.
var Names = []string{
	"runs", "workflow", "fleet", "actions", "builds", "hosting", "network", "data",
	"delivery", "forges", "identity", "aws", "onboarding", "cluster", "base",
}

//go:embed features.txt
var text string

var embedded = sync.OnceValue(func() *table {
	t, err := parse(text)
	if err != nil {
		panic(err)
	}
	return t
})

// Of returns the feature of a file or directory, or "" if it has none. The path has slashes and is
// relative to the module's root. It need not exist.
func Of(path string) string { return embedded().of(path) }

// OfTest returns the feature of a test: that of its own entry, or else that of its file.
func OfTest(file, name string) string { return embedded().ofTest(file, name) }

// entry is a line of the table.
type entry struct {
	pattern string
	feature string
	line    int
	rules   Rules
}

// table is the parsed form of features.txt.
type table struct {
	entries []entry
	exact   map[string]entry   // paths and test names
	globs   map[string][]entry // by directory

	layers map[string]Layer // by feature: the default for its coordinator packages
}

var (
	testName = regexp.MustCompile(`^TestE2E\w+$`)
	// grouped matches the directories of a role, which are named after features unless they span them.
	grouped  = regexp.MustCompile(`^(?:agent|coordinator|shared|cmd/slipway)/[^/]+`)
	wildcard = regexp.MustCompile(`[*?]|\[[^]]*]`)
)

// parse reads a table. Its error names the first malformed line.
func parse(text string) (*table, error) {
	t := &table{exact: map[string]entry{}, globs: map[string][]entry{}, layers: map[string]Layer{}}
	feature := ""
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		var err error
		switch {
		case line == "", line[0] == '#':
		case line[0] == '[':
			feature, err = t.addHeader(line)
		default:
			words := strings.Fields(line)
			err = t.add(entry{pattern: words[0], feature: feature, line: i + 1}, words[1:])
		}
		if err != nil {
			return nil, fmt.Errorf("features.txt:%d: %w", i+1, err)
		}
	}
	return t, nil
}

func (t *table) addHeader(line string) (string, error) {
	name, layer, closed := strings.Cut(line[1:], "]")
	if !closed || !slices.Contains(Names, name) {
		return "", fmt.Errorf("invalid header %s: use [NAME] with one of %s", line, strings.Join(Names, ", "))
	}
	if layer == "" {
		return name, nil
	}
	var err error
	t.layers[name], err = parseLayer(strings.TrimPrefix(layer, " layer="))
	return name, err
}

func (t *table) add(e entry, attributes []string) error {
	dir := path.Dir(e.pattern)
	_, globErr := path.Match(e.pattern, "")
	earlier := slices.IndexFunc(t.entries, func(other entry) bool { return other.pattern == e.pattern })
	switch {
	case e.feature == "":
		return fmt.Errorf("%s has no feature: move it below a [NAME] header", e.pattern)
	case len(attributes) > 0 && wildcard.MatchString(e.pattern):
		return fmt.Errorf("the glob %s has attributes: give each package its own line", e.pattern)
	case path.Clean(e.pattern) != e.pattern, path.IsAbs(e.pattern), e.pattern == ".", strings.HasPrefix(e.pattern, ".."):
		return fmt.Errorf("invalid path %s: write it relative to the module's root, without a trailing slash", e.pattern)
	case globErr != nil:
		return fmt.Errorf("invalid glob %s: %w", e.pattern, globErr)
	case wildcard.MatchString(dir):
		return fmt.Errorf("invalid glob %s: only the last element can have wildcards", e.pattern)
	case earlier >= 0:
		return fmt.Errorf("%s is already on line %d: remove one of the two", e.pattern, t.entries[earlier].line)
	}
	e.rules = t.defaults(e.pattern, e.feature)
	for _, attribute := range attributes {
		err := e.rules.set(e.pattern, attribute)
		if err != nil {
			return err
		}
	}
	t.entries = append(t.entries, e)
	if wildcard.MatchString(e.pattern) {
		t.globs[dir] = append(t.globs[dir], e)
	} else {
		t.exact[e.pattern] = e
	}
	return nil
}

func (t *table) of(name string) string {
	for name = path.Clean(name); name != "." && name != "/"; name = path.Dir(name) {
		// The package's tests rule out ties for existing files. For a deleted file, the first entry will do.
		e, _ := t.match(name)
		feature := cmp.Or(e.feature, t.namedBy(name))
		if feature != "" {
			return feature
		}
	}
	return ""
}

// namedBy returns the feature that the last element of a path names, or "".
func (t *table) namedBy(name string) string {
	feature := path.Base(name)
	if t.exact[path.Dir(name)].rules.Prefixed {
		feature, _, _ = strings.Cut(strings.TrimSuffix(feature, ".go"), "_")
	} else if grouped.FindString(name) != name {
		return ""
	}
	if !slices.Contains(Names, feature) {
		return ""
	}
	return feature
}

func (t *table) ofTest(file, name string) string {
	e, ok := t.exact[name]
	if ok && testName.MatchString(name) {
		return e.feature
	}
	return t.of(file)
}

// match returns the most specific entry for the path itself, ignoring its parents, or the zero entry.
// If two features tie, it returns the first one's entry and an error.
func (t *table) match(name string) (entry, error) {
	best, ok := t.exact[name]
	if ok {
		return best, nil
	}
	var tie error
	longest := -1
	for _, e := range t.globs[path.Dir(name)] {
		matches, _ := path.Match(e.pattern, name) // add has checked the pattern
		if !matches {
			continue
		}
		literal := len(wildcard.ReplaceAllString(e.pattern, ""))
		switch {
		case literal > longest:
			best = e
			longest = literal
			tie = nil
		case literal == longest && e.feature != best.feature:
			tie = fmt.Errorf("features.txt:%d: %s (%s) ties with %s (%s) on line %d for %s: make one more specific, or list the path itself",
				e.line, e.pattern, e.feature, best.pattern, best.feature, best.line, name)
		}
	}
	return best, tie
}
