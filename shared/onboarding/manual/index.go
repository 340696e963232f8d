package manual

import (
	"errors"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/blevesearch/bleve/v2"
	"github.com/blevesearch/bleve/v2/analysis/analyzer/keyword"
	"github.com/blevesearch/bleve/v2/index/scorch"
	"github.com/blevesearch/bleve/v2/mapping"
	"github.com/blevesearch/bleve/v2/registry"
	bleveindex "github.com/blevesearch/bleve_index_api"
)

const analyzerName = "manual"

// The fields of a section's document. Only the top section of a page has a title and a summary.
const (
	fieldTitle   = "title"
	fieldSummary = "summary"
	fieldHeading = "heading"
	fieldBody    = "body"
)

var fields = []string{fieldTitle, fieldSummary, fieldHeading, fieldBody}

// fieldKeys has a section's keys as they are written, because a key can be a stop word, such as "if".
const fieldKeys = "keys"

// index is a full-text index in memory, with one document for each section.
type index struct {
	bleve.Index
	// sections are by their document's ID.
	sections map[string]indexedSection
}

type indexedSection struct {
	section
	page *indexedPage
}

type indexedPage struct {
	name, title string
	// order is the page's position in the table of contents.
	order int
}

// Bleve starts its indexing workers when the program starts. Only loadIndex needs them.
func init() { bleve.Config.Shutdown() }

// loadIndex builds the index for the first search.
var loadIndex = sync.OnceValues(func() (*index, error) {
	err := registry.RegisterAnalyzer(analyzerName, newAnalyzer)
	if err != nil {
		return nil, err
	}
	bleve.Config.SetAnalysisQueueSize(runtime.GOMAXPROCS(0))
	defer bleve.Config.Shutdown()
	x := &index{sections: map[string]indexedSection{}}
	x.Index, err = bleve.NewUsing("", newMapping(), scorch.Name, scorch.Name, nil)
	if err != nil {
		return nil, err
	}
	batch := x.NewBatch()
	order := 0
	for _, group := range Groups() {
		for _, entry := range group.Pages {
			order++
			err = errors.Join(err, x.addPage(batch, entry, order))
		}
	}
	return x, errors.Join(err, x.Batch(batch))
})

func newMapping() mapping.IndexMapping {
	m := bleve.NewIndexMapping()
	m.DefaultAnalyzer = analyzerName
	m.ScoringModel = bleveindex.BM25Scoring
	m.DefaultMapping = bleve.NewDocumentStaticMapping()
	for _, name := range fields {
		m.DefaultMapping.AddFieldMappingsAt(name, &mapping.FieldMapping{Type: "text", Index: true, IncludeTermVectors: name == fieldHeading})
	}
	m.DefaultMapping.AddFieldMappingsAt(fieldKeys, &mapping.FieldMapping{Type: "text", Index: true, Analyzer: keyword.Name})
	return m
}

func (x *index) addPage(batch *bleve.Batch, entry Entry, order int) (err error) {
	source, missing := File(entry.Name + ".md")
	if missing != nil {
		return nil //nolint:nilerr // the entry is a link that leaves the manual
	}
	all := sections(source)
	page := &indexedPage{name: entry.Name, title: all[0].heading, order: order}
	for i, s := range all {
		id := entry.Name + "#" + s.anchor
		document := map[string]any{fieldHeading: lines(s.keywords, s.heading), fieldBody: lines(s.prose, s.code...), fieldKeys: s.keys}
		if i == 0 {
			id = entry.Name
			document[fieldTitle] = lines(s.keywords, s.heading, entry.Title, path.Base(entry.Name))
			document[fieldSummary] = entry.Summary
		}
		x.sections[id] = indexedSection{s, page}
		err = errors.Join(err, batch.Index(id, document))
	}
	return err
}

func lines(texts []string, more ...string) string {
	return strings.Join(slices.Concat(texts, more), "\n")
}
