package glob

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// maxAlternatives bounds the expansion of braces. A pattern with more has only the shell reading.
const maxAlternatives = 256

// extend compiles the extended reading of a pattern. It returns nil if that adds nothing.
func extend(pattern string) *regexp.Regexp {
	if !Valid(pattern) {
		return nil
	}
	var sources []string
	for _, alternative := range Alternatives(pattern) {
		if alternative == "" {
			continue
		}
		clean := Clean(alternative)
		if source, differs := translate(clean); differs || clean != alternative {
			sources = append(sources, source)
		}
	}
	if len(sources) == 0 {
		return nil
	}
	re, err := regexp.Compile(`(?s)^(?:` + strings.Join(sources, "|") + `)$`)
	if err != nil {
		return nil // too large, or not UTF-8
	}
	return re
}

// tokens splits a pattern into escapes, character classes, runs of * or of +, and single characters.
func tokens(pattern string) (all []string) {
	for pattern != "" {
		_, n := utf8.DecodeRuneInString(pattern)
		switch pattern[0] {
		case '\\':
			_, escaped := utf8.DecodeRuneInString(pattern[1:])
			n += escaped
		case '*', '+':
			n = len(pattern) - len(strings.TrimLeft(pattern, pattern[:1]))
		case '[':
			for n < len(pattern) && pattern[n] != ']' {
				if pattern[n] == '\\' {
					n++
				}
				n++
			}
			n = min(n+1, len(pattern))
		}
		all, pattern = append(all, pattern[:n]), pattern[n:]
	}
	return all
}

// Alternatives expands the braces of a valid pattern. It returns nil if there are too many.
func Alternatives(pattern string) []string {
	type group struct{ before, done []string }
	var open []group
	current := []string{""}
	for _, token := range tokens(pattern) {
		switch last := len(open) - 1; {
		case token == "{":
			open, current = append(open, group{before: current}), []string{""}
		case token == "," && last >= 0:
			open[last].done, current = append(open[last].done, current...), []string{""}
		case token == "}" && last >= 0:
			g := open[last]
			g.done = append(g.done, current...)
			if len(g.before)*len(g.done) > maxAlternatives {
				return nil
			}
			open, current = open[:last], nil
			for _, before := range g.before {
				for _, choice := range g.done {
					current = append(current, before+choice)
				}
			}
		default:
			for i := range current {
				current[i] += token
			}
		}
	}
	return current
}

// translate returns the regular expression for a pattern without braces, and whether the pattern
// has a form that the shell reads differently.
func translate(pattern string) (source string, differs bool) {
	var parts []string
	all := tokens(pattern)
	character := "" // the expression of the previous token, if that stands for one character of a segment
	for i := 0; i < len(all); i++ {
		token, previous := all[i], character
		character = ""
		switch startsSegment := i == 0 || all[i-1] == "/"; {
		case token == "*":
			parts = append(parts, `[^/]*`)
		case token[0] == '*' && startsSegment && i+1 < len(all) && all[i+1] == "/":
			parts = append(parts, `(?:.*/)?`)
			differs = differs || token != "**"
			i++
		case token[0] == '*':
			parts = append(parts, `.*`)
			differs = differs || token != "**" || !startsSegment || i+1 < len(all)
		case token == "+" && previous != "":
			parts, differs = append(parts, `(?:`+previous+`*|\+)`), true
		case token == "?" && previous != "":
			parts[len(parts)-1], differs = `(?:`+previous+`[^/]?)?`, true
		case token == "?":
			parts = append(parts, `[^/]`)
		case token[0] == '[':
			// Web frameworks name directories [id], so a class also matches its own text.
			character = `(?:` + class(token) + `|` + regexp.QuoteMeta(token) + `)`
			parts, differs = append(parts, character), true
		default:
			if parts = append(parts, regexp.QuoteMeta(strings.TrimPrefix(token, `\`))); token != "/" {
				character = parts[len(parts)-1]
			}
		}
	}
	return strings.Join(parts, ""), differs
}

// class translates a character class.
func class(token string) string {
	negated, ranges := classRanges(token)
	var b strings.Builder
	for _, r := range ranges {
		fmt.Fprintf(&b, `\x{%x}-\x{%x}`, r[0], r[1])
	}
	if negated {
		return `[^/` + b.String() + `]`
	}
	return `[` + b.String() + `]`
}

// classRanges returns the first and last character of each range of a class.
func classRanges(token string) (negated bool, ranges [][2]rune) {
	body := []rune(strings.TrimSuffix(token[1:], "]"))
	if negated = len(body) > 0 && (body[0] == '!' || body[0] == '^'); negated {
		body = body[1:]
	}
	next := func() rune {
		if body[0] == '\\' && len(body) > 1 {
			body = body[1:]
		}
		r := body[0]
		body = body[1:]
		return r
	}
	for len(body) > 0 {
		low := next()
		high := low
		if len(body) > 1 && body[0] == '-' {
			body = body[1:]
			high = max(low, next())
		}
		ranges = append(ranges, [2]rune{low, high})
	}
	return negated, ranges
}

// CrossesWithinSegment reports whether a pattern has a ** that is only part of a segment, as **.go does.
func CrossesWithinSegment(pattern string) bool {
	for _, alternative := range Alternatives(pattern) {
		for segment := range strings.SplitSeq(alternative, "/") {
			if segment != "**" && strings.Contains(segment, "**") {
				return true
			}
		}
	}
	return false
}
