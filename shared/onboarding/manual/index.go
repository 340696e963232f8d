package manual

import (
	"path"
	"strings"
	"sync"

	"github.com/kljensen/snowball/english"
)

// term is the number of a word's stem. No word has the number 0.
type term int32

// index has the manual's text as sequences of terms. The manual is small enough for a search to read all of them,
// which also finds phrases.
type index struct {
	pages []indexedPage
	words map[string]term
	stems map[string]term

	// The average number of terms in the body of a page and of a section.
	pageLength, sectionLength float64
}

type indexedPage struct {
	name string
	// title has the terms of the first heading, the file's name, the title in the table of contents and the keywords.
	title, summary []term
	sections       []indexedSection
	length         int
}

type indexedSection struct {
	section
	head, body []term
}

// loadIndex builds the index for the first search.
var loadIndex = sync.OnceValue(func() *index {
	x := &index{words: map[string]term{}, stems: map[string]term{}}
	var terms, sectionCount int
	for _, group := range Groups() {
		for _, entry := range group.Pages {
			source, err := File(entry.Name + ".md")
			if err != nil { // a link that leaves the manual
				continue
			}
			page := x.addPage(entry, sections(source))
			terms += page.length
			sectionCount += len(page.sections)
		}
	}
	x.pageLength = float64(terms) / float64(len(x.pages))
	x.sectionLength = float64(terms) / float64(sectionCount)
	return x
})

func (x *index) addPage(entry Entry, all []section) indexedPage {
	titles := append([]string{all[0].heading, entry.Title, path.Base(entry.Name)}, all[0].keywords...)
	page := indexedPage{name: entry.Name, title: x.add(titles...), summary: x.add(entry.Summary)}
	for _, s := range all {
		body := append(x.add(s.prose...), x.add(s.code...)...)
		head := append(x.add(s.heading), x.add(s.keywords...)...)
		page.sections = append(page.sections, indexedSection{section: s, head: head, body: body})
		page.length += len(body)
	}
	x.pages = append(x.pages, page)
	return page
}

// add returns the terms of the texts, and numbers the new ones. A 0 after each text keeps a phrase from spanning two.
func (x *index) add(texts ...string) []term {
	var terms []term
	for _, text := range texts {
		for _, token := range tokens(text) {
			for _, word := range spellings(token) {
				terms = append(terms, x.number(word))
			}
		}
		terms = append(terms, 0)
	}
	return terms
}

func (x *index) number(word string) term {
	t := x.words[word]
	if t != 0 {
		return t
	}
	stem := stemOf(word)
	if x.stems[stem] == 0 {
		x.stems[stem] = term(len(x.stems) + 1)
	}
	x.words[word] = x.stems[stem]
	return x.stems[stem]
}

// lookup returns the term of a word, or 0 if the manual has no word with its stem.
func (x *index) lookup(word string) term { return x.stems[stemOf(word)] }

func stemOf(word string) string {
	if word == "postgres" { // the manual has both names
		return "postgresql"
	}
	return english.Stem(word, false)
}

// tokens splits text into lowercase words and compounds, such as "runs-on" and "log_path".
// It joins a verb such as "roll back" into a compound too, so that it matches the noun "rollback".
func tokens(text string) []string {
	fields := strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return !isWordRune(r) })
	all := fields[:0]
	for _, field := range fields {
		field = strings.Trim(field, "-_")
		last := len(all) - 1
		switch {
		case field == "":
		case last >= 0 && isPhrasalVerb(all[last], field):
			all[last] += "-" + field
		default:
			all = append(all, field)
		}
	}
	return all
}

func isPhrasalVerb(verb, particle string) bool {
	switch particle {
	case "up":
		return verb == "back" || verb == "clean" || verb == "set"
	case "back", "out":
		return verb == "roll"
	case "in":
		return verb == "sign"
	}
	return false
}

// spellings returns a token as one word, followed by its parts if it is a compound.
func spellings(token string) []string {
	if !strings.ContainsAny(token, "-_") {
		return []string{token}
	}
	parts := strings.FieldsFunc(token, func(r rune) bool { return r == '-' || r == '_' })
	return append([]string{strings.Join(parts, "")}, parts...)
}
