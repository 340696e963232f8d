package glob

import (
	"regexp"
	"slices"
	"strings"
)

// mistake is a form that is valid in a pattern, but almost never matches what its author meant.
type mistake struct {
	form          *regexp.Regexp
	problem, hint string
}

const (
	likeRegexp = "looks like a regular expression"
	globHint   = "write a glob, such as release/*, v[0-9]+ or {a,b}; a backslash makes the next character literal"
)

// These apply to the text of a pattern, in which each escaped punctuation character is a letter.
var (
	anyMistakes = []mistake{
		{regexp.MustCompile(`\$\{?[A-Z][A-Z0-9_]+|\$\(`), "has a variable, which is not expanded", "write the name out, or use a wildcard"},
		{regexp.MustCompile(`^/?\^|\$/?$|\||\.\+|\(\?|\]\{\d+(,\d*)?\}|\[\[:|\\[dws]([+*{.]|$)`), likeRegexp, globHint},
		{regexp.MustCompile(`\\`), "has a backslash, which only escapes the next character", "separate directories with /"},
		{regexp.MustCompile(`^\s|\s$|\{[^}]*(,\s|\s[,}])|\{\s`), "has a space that the name would need too", "remove the space"},
		{regexp.MustCompile(`(^|\})[^{}]*[,;][^{}]*($|\{)|\*\S*\s+\S*\*`), "is one pattern, not several", "write a list, or {a,b}"},
	}
	refMistakes = []mistake{
		{regexp.MustCompile(`[()]|(^|[-_/])v?\.\*`), likeRegexp, globHint},
		{regexp.MustCompile(`(^|[{,])(refs|origin)/`), "is matched against short names, such as main", "leave out the prefix"},
		{regexp.MustCompile(`[\s~:]|(^|[^\[])\^|\.\.|//|(^|/)\.|\.$|\.lock$`), "matches no name that git allows", globHint},
	}
	pathMistakes = []mistake{
		{regexp.MustCompile(`[@?+!]\(`), likeRegexp, globHint},
		{regexp.MustCompile(`(^|/)\.\.(/|$)|/\.(/|$)|//|^~/`), "matches no path of a repository", "start at the root, without . or .."},
	}
	escapedDot = regexp.MustCompile(`\.\*\\\.`)
	escape     = regexp.MustCompile(`\\[^\w*\\]`)
)

// Mistake returns why a valid pattern probably does not match what its author meant, and a remedy.
// The problem is a phrase that follows the pattern in a sentence. It is empty if there is none.
func Mistake(kind Kind, pattern string) (problem, hint string) {
	if kind != Refs && escapedDot.MatchString(pattern) {
		return likeRegexp, globHint
	}
	own := pathMistakes
	if kind == Refs {
		own = refMistakes
	}
	text := escape.ReplaceAllString(pattern, "x")
	for _, m := range slices.Concat(anyMistakes, own) {
		if m.form.MatchString(flatten(text)) {
			return m.problem, m.hint
		}
	}
	return "", ""
}

// flatten removes nested braces, so that a regular expression can tell what is inside a group.
func flatten(pattern string) string {
	depth := 0
	return strings.Map(func(r rune) rune {
		switch r {
		case '{':
			if depth++; depth > 1 {
				return -1
			}
		case '}':
			if depth--; depth > 0 {
				return -1
			}
		}
		return r
	}, pattern)
}

// Fields splits a list of ref patterns at the spaces outside braces, as Buildkite writes it. There
// an exclusion wins wherever it stands, so the exclusions come last.
func Fields(list string) []string {
	depth := 0
	var includes, excludes []string
	for _, field := range strings.FieldsFunc(list, func(r rune) bool {
		depth += strings.Count(string(r), "{") - strings.Count(string(r), "}")
		return depth == 0 && (r == ' ' || r == '\t' || r == '\n')
	}) {
		if strings.HasPrefix(field, "!") {
			excludes = append(excludes, field)
		} else {
			includes = append(includes, field)
		}
	}
	return append(includes, excludes...)
}

// Size returns the length of patterns with their braces expanded. The cost of compiling
// or matching them is proportional to it.
func Size(patterns ...string) (size int) {
	for _, pattern := range patterns {
		size += max(len(pattern), len(strings.Join(Alternatives(pattern), "")))
	}
	return size
}

// Literals returns the only names that a ref filter can select, or nil if it includes by a wildcard.
func Literals(patterns []string) (names []string) {
	for _, pattern := range patterns {
		if strings.HasPrefix(pattern, "!") {
			continue
		}
		if strings.ContainsAny(pattern, `*?+[{\`) {
			return nil
		}
		names = append(names, pattern)
	}
	return names
}

// Examples returns a few names that a pattern matches, with its wildcards as short and as long as
// they can be. A filter that excludes all of them is taken to exclude everything that the pattern matches.
func Examples(pattern string) (names []string) {
	const segment = "\ue000\ue001\ue002" // private-use characters, which no pattern names
	for _, alternative := range Alternatives(pattern) {
		all := tokens(alternative)
		for variant, deep := range []string{segment, strings.Repeat(segment+"/", 8) + segment} {
			var b strings.Builder
			for i, token := range all {
				switch {
				case token == "*":
					b.WriteString(segment)
				case token[0] == '*':
					b.WriteString(deep)
				case token == "?":
					b.WriteString("\ue000")
				case token == "+" && i > 0 && all[i-1][0] == '[':
					b.WriteString(strings.Repeat(member(all[i-1], variant), 3*variant))
				case token[0] == '[':
					b.WriteString(member(token, variant))
				default:
					b.WriteString(strings.TrimPrefix(token, `\`))
				}
			}
			names = append(names, b.String())
		}
	}
	return slices.Compact(names)
}

// member returns the first character of a class for the variant 0, and the last for 1.
func member(token string, variant int) string {
	negated, ranges := classRanges(token)
	if negated || len(ranges) == 0 {
		return "\ue000"
	}
	return string(ranges[variant*(len(ranges)-1)][variant])
}
