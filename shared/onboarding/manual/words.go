package manual

import (
	"strings"

	"github.com/blevesearch/bleve/v2/analysis"
	"github.com/blevesearch/bleve/v2/analysis/lang/en"
	"github.com/blevesearch/bleve/v2/analysis/token/stop"
	"github.com/blevesearch/bleve/v2/analysis/tokenizer/character"
	"github.com/blevesearch/bleve/v2/registry"
)

// newAnalyzer returns what turns the manual and a query into terms.
func newAnalyzer(_ map[string]any, cache *registry.Cache) (analysis.Analyzer, error) {
	stopWords, err := cache.TokenMapNamed(en.StopName)
	return &analysis.DefaultAnalyzer{
		CharFilters:  []analysis.CharFilter{lowercase{}},
		Tokenizer:    character.NewCharacterTokenizer(isWordRune),
		TokenFilters: []analysis.TokenFilter{vocabulary{}, stop.NewStopTokensFilter(stopWords), en.NewEnglishStemmerFilter()},
	}, err
}

type lowercase struct{}

// Filter implements analysis.CharFilter.
func (lowercase) Filter(text []byte) []byte { return []byte(strings.ToLower(string(text))) }

// spelling gives one spelling to the words and the pairs of words that mean the same.
var spelling = map[string]string{
	"roll back": "rollback", "roll out": "rollout", "back up": "backup", "clean up": "cleanup", "set up": "setup",
	"sign in": "sign-in", "login": "sign-in", "sso": "sign-in",
	"pull request": "pull-request", "pull requests": "pull-request", "pr": "pull-request", "prs": "pull-request",
	"matrices": "matrix", "postgres": "postgresql", "ssl": "https", "rbac": "roles",
}

// vocabulary applies spelling. It turns a compound, such as "runs-on" or "log_path", into one word followed by its parts.
type vocabulary struct{}

// Filter implements analysis.TokenFilter.
func (vocabulary) Filter(tokens analysis.TokenStream) (words analysis.TokenStream) {
	for i := 0; i < len(tokens); i++ {
		word := string(tokens[i].Term)
		if i+1 < len(tokens) && spelling[word+" "+string(tokens[i+1].Term)] != "" {
			i++
			word += " " + string(tokens[i].Term)
		}
		if spelling[word] != "" {
			word = spelling[word]
		}
		parts := strings.FieldsFunc(word, func(r rune) bool { return r == '-' || r == '_' })
		if len(parts) > 1 {
			parts = append([]string{strings.Join(parts, "")}, parts...)
		}
		for _, part := range parts {
			words = append(words, &analysis.Token{Term: []byte(part), Position: len(words) + 1})
		}
	}
	return words
}
