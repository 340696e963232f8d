// Package glob matches the path and ref patterns of workflows, links and policies.
//
// A pattern has two readings, and matches a name if either does. The shell reading is that of
// doublestar. The extended reading adds the forms of GitHub Actions and Buildkite: ** within a
// segment, and + or ? after a character. So c++/** matches c++/main.cc, and v[0-9]+ matches v12.
package glob

import (
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/bmatcuk/doublestar/v4"
)

// Pattern is a compiled pattern. It is safe for concurrent use.
type Pattern struct {
	text     string
	extended *regexp.Regexp // nil if the shell reading is the only one
	literal  bool           // the pattern is a clean path
}

// Valid reports whether the brackets, braces and escapes of a pattern are complete.
func Valid(pattern string) bool { return pattern != "" && doublestar.ValidatePattern(pattern) }

// Compile prepares a pattern for matching. A leading ! has no meaning here; see Filter.
func Compile(pattern string) Pattern {
	literal := LiteralPrefix(pattern) == pattern && fs.ValidPath(pattern) && pattern != "."
	return Pattern{text: pattern, extended: extend(pattern), literal: literal}
}

// LiteralPrefix returns the part of a pattern with which every match begins.
func LiteralPrefix(pattern string) string {
	end := strings.IndexAny(pattern, `*?+[{\`)
	switch {
	case end < 0:
		return pattern
	case pattern[end] == '?' || pattern[end] == '+': // they can apply to the preceding character
		_, size := utf8.DecodeLastRuneInString(pattern[:end])
		end -= size
	}
	return strings.TrimSuffix(pattern[:end], "/") // dir/** also matches dir
}

// Match reports whether the pattern matches the entire name.
func (p Pattern) Match(name string) bool {
	return doublestar.MatchUnvalidated(p.text, name) || p.extended != nil && p.extended.MatchString(name)
}

// MatchTree reports whether the pattern matches a path or one of the directories above it.
func (p Pattern) MatchTree(path string) bool {
	if p.literal {
		rest, ok := strings.CutPrefix(path, p.text)
		return ok && (rest == "" || rest[0] == '/')
	}
	if p.text == "." || p.Match(path) || doublestar.MatchUnvalidated(p.text+"/**", path) {
		return true
	}
	for end := strings.LastIndexByte(path, '/'); p.extended != nil && end > 0; end = strings.LastIndexByte(path[:end], '/') {
		if p.extended.MatchString(path[:end]) {
			return true
		}
	}
	return false
}

// Grants reports whether one of the patterns matches name in the shell reading. It is for patterns
// that give a privilege: an administrator who protects release-? does not mean the branch release.
func Grants(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return doublestar.MatchUnvalidated(pattern, name) })
}

// Clean returns a pattern relative to the root: without a leading ./ or /, and with ** after a trailing slash.
func Clean(pattern string) string {
	pattern = strings.TrimLeft(strings.TrimPrefix(pattern, "./"), "/")
	if pattern == "" || strings.HasSuffix(pattern, "/") {
		pattern += "**"
	}
	return pattern
}

// Kind is what a filter selects. It decides whether a pattern also matches below a directory.
type Kind int

const (
	// Refs are branch and tag names. A pattern matches the entire name.
	Refs Kind = iota
	// Paths are the files of an event. A pattern that ends in a name, such as docs, also matches the
	// files below that directory. One that ends in a wildcard, such as docs/*, does not.
	Paths
	// Trees are the files of a step. Every pattern that matches a directory matches the files below it.
	Trees
)

// Filter is an ordered list of patterns. The last one that matches decides, and excludes the name if
// it starts with !. A filter without an including pattern selects every name that it does not exclude.
type Filter struct {
	rules    []rule
	includes bool
}

type rule struct {
	Pattern
	excludes, tree bool
}

// NewFilter compiles a list of patterns.
func NewFilter(kind Kind, patterns []string) Filter {
	var f Filter
	for _, pattern := range patterns {
		text, excludes := strings.CutPrefix(pattern, "!")
		endsInName := !strings.Contains(text[strings.LastIndexByte(text, '/')+1:], "*")
		f.rules = append(f.rules, rule{Compile(text), excludes, kind == Trees || kind == Paths && endsInName})
		f.includes = f.includes || !excludes
	}
	return f
}

// Match reports whether the filter selects a name.
func (f Filter) Match(name string) bool {
	for _, r := range slices.Backward(f.rules) {
		if r.match(name) {
			return !r.excludes
		}
	}
	return !f.includes
}

func (r rule) match(name string) bool {
	if r.tree {
		return r.MatchTree(name)
	}
	return r.Match(name)
}
