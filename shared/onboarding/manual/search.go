package manual

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/kljensen/snowball/english"
)

// Result is a page that matches a query.
type Result struct {
	// Name refers to the best section of the page, or to the page if all of it is about the query.
	Name    string `json:"name"`
	Title   string `json:"title"`
	Section string `json:"section"` // the heading of that section, if any
	Excerpt string `json:"excerpt"`
}

// Results are the pages that match a query, with the best first.
type Results struct {
	Results []Result `json:"results"`
}

const (
	maxResults = 10
	// These limits bound the work for one query, which a client may send without signing in.
	maxQueryBytes = 200
	maxQueryWords = 10

	excerptLength = 160
)

// The parameters of BM25F. The weights say how many occurrences in the body equal one in another field.
const (
	saturation    = 3.0
	lengthEffect  = 0.75
	summaryWeight = 8
	headingWeight = 6
)

const (
	// A page's score is that of its text, plus these shares of the scores of its title and its best section.
	titleWeight, sectionWeight = 0.5, 0.5
	// These factors apply if a page's title or a section's heading is exactly the query.
	exactTitle, exactHeading = 1.2, 1.4
	// orderEffect is the share of its score that the last page loses. The table of contents starts with what most users need.
	orderEffect = 0.1
)

// priority ranks the guides, which teach the common case, above the pages that list details or concern contributors.
func priority(name string) float64 {
	switch {
	case name == "reference/api-methods", name == Changelog, strings.HasPrefix(name, "develop/"):
		return 0.6
	case name == "reference/cli":
		return 0.75
	case strings.HasPrefix(name, "reference/"):
		return 0.85
	}
	return 1
}

// clause is a word of the query, or two adjacent words as a phrase.
type clause struct {
	first, second term // second is 0 for a word
	rarity        float64
}

func (c clause) count(terms []term) (n float64) {
	for i, t := range terms {
		// A sequence ends with 0, so a match is never its last element.
		if t == c.first && (c.second == 0 || terms[i+1] == c.second) {
			n++
		}
	}
	return n
}

func (c clause) score(frequency float64) float64 {
	return c.rarity * frequency / (frequency + saturation)
}

// Search returns the best pages for a query in English. If any page has all of its words, only such pages match.
func Search(query string) Results {
	x := loadIndex()
	clauses := x.parse(query[:min(len(query), maxQueryBytes)])
	var matches []match
	most := 1
	for i := range x.pages {
		m := x.match(&x.pages[i], clauses)
		m.score *= priority(m.page.name) * (1 - orderEffect*float64(i)/float64(len(x.pages)))
		most = max(most, m.words)
		matches = append(matches, m)
	}
	matches = slices.DeleteFunc(matches, func(m match) bool { return m.words < most })
	slices.SortStableFunc(matches, func(a, b match) int { return cmp.Compare(b.score, a.score) })

	results := []Result{}
	for _, m := range matches[:min(len(matches), maxResults)] {
		results = append(results, x.result(m, clauses))
	}
	return Results{results}
}

// parse returns the clauses of a query. A word such as "the" counts only in a phrase, unless the query has no other.
func (x *index) parse(query string) []clause {
	words := x.queryWords(query)
	words = words[:min(len(words), maxQueryWords)]
	onlyStopWords := !slices.ContainsFunc(words, func(word string) bool { return !english.IsStopWord(word) })
	var clauses []clause
	var previous term
	previousCounts := false
	for _, word := range words {
		t := x.lookup(word)
		counts := onlyStopWords || !english.IsStopWord(word)
		if t != 0 && counts {
			clauses = append(clauses, x.newClause(t, 0))
		}
		known := t != 0 && previous != 0
		if known && (counts || previousCounts) {
			phrase := x.newClause(previous, t)
			if counts != previousCounts {
				phrase.rarity /= 4 // "the key" says little more than "key"
			}
			clauses = append(clauses, phrase)
		}
		previous, previousCounts = t, counts
	}
	return clauses
}

// synonyms has the manual's terms for words that users know from elsewhere.
var synonyms = [][2]string{
	{"pr", "pull request"}, {"prs", "pull request"}, {"login", "sign-in"}, {"sso", "sign-in"}, {"ssl", "https"}, {"rbac", "roles"},
}

// queryWords splits a compound that the manual lacks into its parts, and completes an unknown word.
func (x *index) queryWords(query string) []string {
	var words []string
	for _, token := range tokens(query) {
		i := slices.IndexFunc(synonyms, func(pair [2]string) bool { return pair[0] == token })
		all := spellings(token)
		switch {
		case i >= 0:
			words = append(words, x.queryWords(synonyms[i][1])...)
		case x.lookup(all[0]) != 0:
			words = append(words, all[0])
		case len(all) > 1:
			words = append(words, all[1:]...)
		default:
			words = append(words, x.complete(token))
		}
	}
	return words
}

// complete returns the shortest word of the manual that starts with prefix, or else prefix.
func (x *index) complete(prefix string) string {
	best := ""
	for word := range x.words {
		if strings.HasPrefix(word, prefix) && (best == "" || cmp.Or(len(word)-len(best), strings.Compare(word, best)) < 0) {
			best = word
		}
	}
	return cmp.Or(best, prefix)
}

func (x *index) newClause(first, second term) clause {
	c := clause{first: first, second: second}
	var with, all float64
	for _, page := range x.pages {
		for _, s := range page.sections {
			all++
			with += min(c.count(s.head)+c.count(s.body), 1)
		}
	}
	c.rarity = math.Log(1 + (all-with+0.5)/(with+0.5))
	return c
}

type match struct {
	page    *indexedPage
	section int  // the best one; 0 is the top of the page
	isTitle bool // the page's title has all words of the query
	words   int  // how many words of the query the page has
	score   float64
}

func (x *index) match(page *indexedPage, clauses []clause) match {
	m := match{page: page, isTitle: true}
	sectionScores := make([]float64, len(page.sections))
	for _, c := range clauses {
		var inHeadings, inBodies float64
		for i, s := range page.sections {
			head, body := c.count(s.head), c.count(s.body)
			sectionScores[i] += c.score(headingWeight*head + normalize(body, len(s.body), x.sectionLength))
			inHeadings += head
			inBodies += body
		}
		inTitle := min(c.count(page.title), 1)
		frequency := summaryWeight*c.count(page.summary) + headingWeight*min(inHeadings, 2) + normalize(inBodies, page.length, x.pageLength)
		m.score += c.score(frequency) + titleWeight*c.rarity*inTitle
		if c.second == 0 && frequency+inTitle > 0 {
			m.words++
		}
		if c.second == 0 && inTitle == 0 {
			m.isTitle = false
		}
	}
	for i, s := range page.sections {
		switch {
		case !isExactly(s.head, clauses):
		case i == 0:
			m.score *= exactTitle
		default:
			sectionScores[i] *= exactHeading
		}
	}
	best := slices.Max(sectionScores)
	if !m.isTitle {
		m.section = slices.Index(sectionScores, best)
	}
	m.score += sectionWeight * best
	return m
}

// isExactly reports whether a heading has the words of the query, and no others.
func isExactly(heading []term, clauses []clause) bool {
	for _, c := range clauses {
		if c.second != 0 {
			continue
		}
		if heading[0] != c.first {
			return false
		}
		heading = heading[1:]
	}
	return heading[0] == 0
}

// normalize discounts the occurrences in a text that is longer than the average.
func normalize(count float64, length int, average float64) float64 {
	return count / (1 - lengthEffect + lengthEffect*float64(length)/average)
}

func (x *index) result(m match, clauses []clause) Result {
	s := m.page.sections[m.section]
	r := Result{Name: m.page.name, Title: m.page.sections[0].heading}
	if m.section > 0 {
		r.Name += "#" + s.anchor
		r.Section = s.heading
	}
	if m.isTitle && len(s.prose) > 0 {
		r.Excerpt = shorten(s.prose[0])
	} else {
		r.Excerpt = x.excerpt(s.section, clauses)
	}
	return r
}

// excerpt returns the first sentence of a section with the most words of the query. A line of code must have more.
func (x *index) excerpt(s section, clauses []clause) string {
	var candidates []string
	for _, paragraph := range s.prose {
		candidates = append(candidates, strings.SplitAfter(paragraph, ". ")...)
	}
	for _, block := range s.code {
		candidates = append(candidates, strings.Split(block, "\n")...)
	}
	best, bestScore := "", -1.0
	for _, candidate := range candidates {
		var terms []term
		for _, token := range tokens(candidate) {
			for _, word := range spellings(token) {
				terms = append(terms, x.words[word])
			}
		}
		terms = append(terms, 0)
		score := 0.0
		for _, c := range clauses {
			score += c.rarity * min(c.count(terms), 1)
		}
		if score > bestScore {
			best, bestScore = candidate, score
		}
	}
	return shorten(best)
}

// shorten cuts text after the last word that fits an excerpt.
func shorten(text string) string {
	words := strings.Fields(text)
	length := 0
	for i, word := range words {
		length += len(word) + 1
		if length > excerptLength && i > 0 {
			return strings.Join(words[:i], " ") + " …"
		}
	}
	return strings.Join(words, " ")
}
