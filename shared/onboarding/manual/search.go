package manual

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/blevesearch/bleve/v2"
	"github.com/blevesearch/bleve/v2/search/query"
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

const (
	// sectionDecay is the share of its score that a page's second-best section adds. The third adds its square.
	sectionDecay = 0.55
	// orderEffect is the share of its score that a page loses for each page before it. The table of contents starts with what most users need.
	orderEffect = 0.001
)

// priority ranks the guides, which teach the common case, above the pages that list details or concern contributors.
func priority(name string) float64 {
	switch {
	case name == "reference/api-methods", name == Changelog, strings.HasPrefix(name, "develop/"):
		return 0.35
	case name == "reference/cli":
		return 0.5
	case strings.HasPrefix(name, "reference/"):
		return 0.6
	}
	return 1
}

// Search returns the best pages for a query in English.
func Search(text string) (Results, error) {
	x, err := loadIndex()
	if err != nil {
		return Results{}, fmt.Errorf("cannot index the manual: %w", err)
	}
	text = text[:min(len(text), maxQueryBytes)]
	terms := x.terms(text)
	terms = terms[:min(len(terms), maxQueryWords)]
	for i, term := range terms {
		terms[i], err = x.correct(term)
		if err != nil {
			return Results{}, fmt.Errorf("cannot search the manual: %w", err)
		}
	}
	hits, err := x.find(strings.ToLower(strings.TrimSpace(text)), terms)
	if err != nil {
		return Results{}, fmt.Errorf("cannot search the manual: %w", err)
	}
	results := []Result{}
	for _, id := range x.bestOfPages(hits) {
		results = append(results, x.result(id, terms))
	}
	return Results{results}, nil
}

func (x *index) terms(text string) (terms []string) {
	for _, token := range x.Mapping().AnalyzerNamed(analyzerName).Analyze([]byte(text)) {
		terms = append(terms, string(token.Term))
	}
	return terms
}

// hit is a section that matches a query.
type hit struct {
	id    string
	score float64
}

// find returns the sections with any of the terms, best first. A section loses score for each term that it lacks, and
// gains score if its heading has the terms as a phrase, or if it defines the whole query as a key.
// Bleve's disjunction would penalize each field without a term.
func (x *index) find(whole string, terms []string) (hits []hit, err error) {
	scores, matched := map[string]float64{}, map[string]float64{}
	add := func(q query.Query, has map[string]bool) {
		found, failure := x.Search(bleve.NewSearchRequestOptions(q, len(x.sections), 0, false))
		if failure != nil {
			err = failure
			return
		}
		for _, match := range found.Hits {
			scores[match.ID] += match.Score
			if !has[match.ID] {
				has[match.ID] = true
				matched[match.ID]++
			}
		}
	}
	for _, term := range terms {
		has := map[string]bool{}
		for _, field := range fields {
			add(&query.TermQuery{Term: term, FieldVal: field}, has)
		}
	}
	if len(terms) > 1 {
		add(query.NewPhraseQuery(terms, fieldHeading), map[string]bool{})
	}
	// A query of one plain word means a topic, even if some table has that key.
	defines := map[string]bool{}
	if len(terms) != 1 {
		add(&query.TermQuery{Term: whole, FieldVal: fieldKeys}, defines)
	}
	best := 0.0
	for id := range scores {
		scores[id] *= matched[id] * matched[id]
		best = max(best, scores[id])
	}
	for id, score := range scores {
		if defines[id] {
			score = best // a table of keys is long, which lowers its own score
		}
		hits = append(hits, hit{id, score})
	}
	slices.SortFunc(hits, func(a, b hit) int { return cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(a.id, b.id)) })
	return hits, err
}

// bestOfPages ranks the pages by their sections, and returns the ID of each page's best section.
func (x *index) bestOfPages(hits []hit) (ids []string) {
	type rank struct {
		best          string
		score, weight float64
	}
	var ranks []*rank
	byPage := map[*indexedPage]*rank{}
	for _, hit := range hits {
		page := x.sections[hit.id].page
		if byPage[page] == nil {
			byPage[page] = &rank{best: hit.id, weight: priority(page.name) * (1 - orderEffect*float64(page.order))}
			ranks = append(ranks, byPage[page])
		}
		byPage[page].score += byPage[page].weight * hit.score
		byPage[page].weight *= sectionDecay
	}
	slices.SortStableFunc(ranks, func(a, b *rank) int { return cmp.Compare(b.score, a.score) })
	for _, r := range ranks[:min(len(ranks), maxResults)] {
		ids = append(ids, r.best)
	}
	return ids
}

func (x *index) result(id string, terms []string) Result {
	s := x.sections[id]
	r := Result{Name: id, Title: s.page.title, Excerpt: x.excerpt(s.section, terms)}
	if id != s.page.name {
		r.Section = s.heading
	}
	return r
}

// excerpt returns the first sentence of a section with the most terms. A line of code must have more.
func (x *index) excerpt(s section, terms []string) string {
	var candidates []string
	for _, paragraph := range s.prose {
		candidates = append(candidates, strings.SplitAfter(paragraph, ". ")...)
	}
	for _, block := range s.code {
		candidates = append(candidates, strings.Split(block, "\n")...)
	}
	best, most := "", -1
	for _, candidate := range candidates {
		has := x.terms(candidate)
		count := len(slices.DeleteFunc(slices.Clone(terms), func(term string) bool { return !slices.Contains(has, term) }))
		if count > most {
			best, most = candidate, count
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
