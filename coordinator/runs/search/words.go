package search

import (
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// MaxQuery is the maximum length of a query, in bytes.
	MaxQuery = 200
	// minHash is git's shortest abbreviation. Shorter words would match commits by chance.
	minHash = 4
	// shortID is how much of the end of a run's ID the UI and the CLI display.
	shortID = 8
)

// word is a lowercase word of a run. A query matches it with a prefix of at least min bytes.
type word struct {
	text string
	min  int
}

func (w word) matches(term string) bool { return len(term) >= w.min && strings.HasPrefix(w.text, term) }

func exact(text string) word { return word{text, len(text)} }

// unspaced reports whether a character belongs to a script that puts no spaces between words.
func unspaced(r rune) bool {
	return r >= 0xe00 && unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Thai)
}

// split calls fn for each lowercase word of a text. A number keeps the "#" before it.
func split(text string, fn func(string)) {
	text = strings.ToLower(text)
	start := -1
	end := func(at int) {
		if start < 0 {
			return
		}
		if start > 0 && text[start-1] == '#' && strings.Trim(text[start:at], "0123456789") == "" {
			start--
		}
		fn(text[start:at])
		start = -1
	}
	for i, r := range text {
		switch {
		case unspaced(r):
			end(i)
			fn(string(r))
		case !unicode.IsLetter(r) && !unicode.IsDigit(r) && (start < 0 || !unicode.IsMark(r)):
			end(i)
		case start < 0:
			start = i
		}
	}
	end(len(text))
}

// appendWords adds the words of a text. "#12" matches "#12" and "12", but not "#1".
func appendWords(words []word, text string) []word {
	split(text, func(w string) {
		if number, ok := strings.CutPrefix(w, "#"); ok {
			words, w = append(words, exact(w)), number
		}
		words = append(words, word{w, 1})
	})
	return words
}

// appendRunWords adds the words by which a run is found. They never change.
func appendRunWords(words []word, s *state.RunSummary) []word {
	for _, text := range []string{s.Workflow, s.Repo, s.Branch, s.Tag} {
		words = appendWords(words, text)
	}
	if c := s.Change; c != nil {
		words = appendWords(appendWords(appendWords(words, c.Subject), c.Title), c.Author)
	}
	for _, n := range []int{s.Number, s.PullRequest} {
		if n != 0 {
			words = appendWords(words, "#"+strconv.Itoa(n))
		}
	}
	id := string(s.ID)
	return append(words, word{s.SHA, minHash}, exact(id), exact(id[max(0, len(id)-shortID):]), exact(nameTerm(s.Workflow, s.Number)))
}

// nameTerm is the term of one run's name. No query produces it, because it starts with a space.
func nameTerm(workflow string, number int) string { return " " + strconv.Itoa(number) + " " + workflow }

// Query is a list of terms, each of which must match a word.
type Query struct {
	text  string
	terms []string
}

// Parse reads a query. A text without letters or digits gives a query that matches nothing.
func Parse(text string) (Query, error) {
	if len(text) > MaxQuery {
		return Query{}, ci.FieldErrorf(ci.Invalid, "query", "the query has %d bytes, the maximum is %d", len(text), MaxQuery)
	}
	q := Query{text: strings.TrimSpace(text)}
	if q.text == "" {
		return Query{}, ci.FieldErrorf(ci.Invalid, "query", "the query is empty")
	}
	split(text, func(term string) { q.terms = append(q.terms, term) })
	return q, nil
}

// MatchesText reports whether the query matches a name, such as a service's or a branch's.
func (q Query) MatchesText(text string) bool { return q.matches(appendWords(nil, text)) }

func (q Query) matches(words []word) bool {
	for _, term := range q.terms {
		if !slices.ContainsFunc(words, func(w word) bool { return w.matches(term) }) {
			return false
		}
	}
	return len(q.terms) > 0
}
