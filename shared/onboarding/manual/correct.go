package manual

import (
	"cmp"
	"errors"
	"slices"

	bleveindex "github.com/blevesearch/bleve_index_api"
)

// minTypoLength is the length from which one edit seldom turns a word into an unrelated word.
const minTypoLength = 5

// correct returns the term of the manual that a query's term means: the term itself, the first term that it is a
// prefix of, or the most frequent term that is one edit away.
func (x *index) correct(term string) (string, error) {
	internal, err := x.Advanced()
	if err != nil {
		return "", err
	}
	reader, err := internal.Reader()
	if err != nil {
		return "", err
	}
	defer reader.Close()
	best := ""
	for _, field := range fields {
		longer, err := readTerms(reader.FieldDictPrefix(field, []byte(term)))
		if err != nil {
			return "", err
		}
		if len(longer) > 0 && (best == "" || longer[0].Term < best) {
			best = longer[0].Term
		}
	}
	if best != "" || len(term) < minTypoLength {
		return cmp.Or(best, term), nil
	}
	similar, err := readTerms(reader.(bleveindex.IndexReaderFuzzy).FieldDictFuzzy(fieldBody, term, 1, ""))
	if len(similar) == 0 {
		return term, err
	}
	return slices.MaxFunc(similar, func(a, b bleveindex.DictEntry) int { return cmp.Compare(a.Count, b.Count) }).Term, err
}

// readTerms reads and closes a dictionary that has just been opened.
func readTerms(dictionary bleveindex.FieldDict, err error) (all []bleveindex.DictEntry, _ error) {
	if err != nil {
		return nil, err
	}
	for {
		entry, err := dictionary.Next()
		if entry == nil {
			return all, errors.Join(err, dictionary.Close())
		}
		all = append(all, *entry)
	}
}
